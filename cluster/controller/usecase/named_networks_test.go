package usecase

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

func (w *world) createIn(network, name string) (cluster.Instance, error) {
	created, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "web", Name: name, Network: network})
	if err != nil {
		return cluster.Instance{}, err
	}
	return created[0], nil
}

func TestNamedNetworksShareNoSubnet(t *testing.T) {
	inOffice(t, func(w *world) {
		subnets := map[string]string{}
		for n, network := range []string{"a", "b", "a", "", "b", ""} {
			if n == 3 { // no default subnet exists yet
				s, err := w.addService(w.tenant.ID, "shop", 1)
				require.NoError(t, err)
				subnets[s.Subnet] = ""
			}
			i, err := w.createIn(network, fmt.Sprint("i", n))
			require.NoError(t, err)
			if other, used := subnets[i.Subnet]; used && other != network {
				t.Errorf("the networks %q and %q share a subnet", other, network)
			}
			subnets[i.Subnet] = network
		}
		if len(subnets) != 3 {
			t.Errorf("subnets of three networks: %v", subnets)
		}
		for _, bad := range []InstanceRequest{{Workload: "web", Network: "a/b"}, {Workload: "web", DNSName: "db\nweb"}} {
			if _, err := w.c.CreateInstances(w.ctx, w.tenant.ID, bad); !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("%+v: %v", bad, err)
			}
		}
	})
}

func TestNamedNetworksAreBoundedAndCollected(t *testing.T) {
	inWorld(t, func(w *world) {
		const most = 32
		for n := range most {
			_, err := w.createIn(fmt.Sprint("n", n), fmt.Sprint("i", n))
			require.NoError(t, err)
		}
		if _, err := w.createIn("late", "late"); !errors.Is(err, cluster.ErrOverQuota) {
			t.Fatalf("one network too many: %v", err)
		}
		for name, network := range map[string]string{"second": "n1", "plain": ""} {
			_, err := w.createIn(network, name)
			require.NoError(t, err)
		}
		w.untilState(cluster.Active, most+2)
		for _, name := range []string{"i0", "plain"} {
			_, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, name, false)
			require.NoError(t, err)
		}
		time.Sleep(90 * time.Second) // of fake time; the default network stays for five minutes
		cncis, _, err := w.c.CNCIs(w.ctx, w.tenant.ID, Page{})
		require.NoError(t, err)
		if len(cncis) != most || slices.ContainsFunc(cncis, func(c CNCI) bool { return c.Network.Network == "n0" }) {
			t.Errorf("%d CNCIs, want %d without that of the empty network", len(cncis), most)
		}
		_, err = w.createIn("late", "late")
		require.NoError(t, err)
	})
}
