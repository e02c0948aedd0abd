package reconciler

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// A launcher that is down for an upgrade must not take a running database off its address.
func TestMissingInstanceServesUntilItIsReplaced(t *testing.T) {
	n := newNetwork(new(dueNetworks))
	r := &Reconciler{networks: map[string]*network{"subnet": n}}
	r.observeService(cluster.Service{}, cluster.Service{ID: "db", Subnet: "subnet", Spec: cluster.ServiceSpec{Count: 1}}, false)
	instance := func(id, address string) cluster.Instance {
		i := cluster.Instance{ID: id, Service: "db", State: cluster.Active, Desired: cluster.WantActive, Addresses: []netip.Addr{netip.MustParseAddr(address)}}
		i.Spec.Health, i.Check.Status = &cluster.Health{Command: []string{"true"}}, cluster.HealthPassing
		return i
	}
	serves := func(observed, want cluster.Instance) {
		t.Helper()
		r.observeMember(n, cluster.Instance{}, observed)
		n.observeProbe(observed)
		if got := n.balancer.list()[0].Candidates; !slices.Equal(got, want.Addresses) {
			t.Errorf("after %s became %s, the candidates are %v, want %v", observed.ID, observed.State, got, want.Addresses)
		}
	}
	first, second := instance("first", "172.16.0.2"), instance("second", "172.16.0.3")
	serves(first, first)
	probe := n.probes.wanted["first"].Probe
	first.State, first.Check, first.Changed = cluster.Missing, cluster.Verdict{}, first.Changed.AddDate(0, 0, 1)
	serves(first, first)
	if got := n.probes.wanted["first"].Probe; !got.Same(probe) {
		t.Errorf("the probe became %+v, which makes the CNCI forget its verdict on %+v", got, probe)
	}
	serves(second, second)
}
