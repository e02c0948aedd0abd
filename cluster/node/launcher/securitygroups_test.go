package launcher

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
	"github.com/ciaocloud/ciao/internal/require"
)

func memberRecord(host uint32) *record {
	address := cluster.HostAddress(red.Prefix, host)
	r := &record{ID: "db-1", Subnet: red.ID, MAC: cluster.HardwareAddress(address), Addresses: []netip.Addr{address}, Spec: &cluster.WorkloadSpec{}}
	r.Spec.SecurityGroups = []string{"db"}
	return r
}

// securedRed is a version of red in which an instance is in a closed group.
func securedRed(version uint64, member *record) payload.SubnetPaths {
	paths := red
	paths.Version, paths.Secured = version, true
	paths.Policy = payload.PackPolicy(securitygroup.Policy{Groups: []securitygroup.Group{{Name: "db", Members: member.Addresses, Inbound: cluster.Rules{None: true}}}})
	return paths
}

// admits reports whether the fabric takes an instance's port. Nothing applies it.
func (f *fabric) admits(t *testing.T, r *record) bool {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	port, _ := r.port()
	_, err := f.connect(ended, port)
	return !errors.Is(err, cluster.ErrUnavailable)
}

// The first launcher is killed right after it got the policy, and the second has no controller.
func TestPolicyIsInTheFirstApplyAfterARestart(t *testing.T) {
	file, db := filepath.Join(t.TempDir(), "paths"), memberRecord(2)
	killed := newTestFabric(t, file)
	killed.update([]payload.SubnetPaths{red})
	killed.update([]payload.SubnetPaths{securedRed(2, db).NewsTo(red)})

	f := newTestFabric(t, file)
	if !f.admits(t, db) {
		t.Fatal("the instance gets no port")
	}
	peer := securitygroup.End{Address: memberRecord(3).Addresses[0]}
	if f.wanted().Subnets[0].Policy.Allows(peer, securitygroup.End{Address: db.Addresses[0]}, cluster.TCP, 5432) {
		t.Error("the instance is open")
	}
}

func TestNoPortWithoutThePolicy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "paths")
	f, db := newTestFabric(t, file), memberRecord(9)
	start := &payload.Start{Spec: *db.Spec, Network: payload.Attachment{Subnet: red, Addresses: db.Addresses}}
	f.update([]payload.SubnetPaths{red})
	if f.knowsGroupsOf(start) || f.admits(t, db) {
		t.Error("paths from before the instance suffice")
	}
	port, _ := db.port()
	f.adopt(port)
	image, err := network.DesiredNodeState(network.Site{}, f.wanted())
	require.NoError(t, err)
	for _, set := range image.Tables[network.TableID{Family: "bridge", Name: network.TableName}].Sets {
		if len(set.Elements) > 0 {
			t.Errorf("an adopted port is in the set %s", set.Name)
		}
	}
	if !f.admits(t, memberRecord(2)) {
		t.Error("an instance that was detached from its group gets no port")
	}

	require.NoError(t, os.Mkdir(file+".new", 0o700)) // writes fail
	if f.update([]payload.SubnetPaths{securedRed(2, db)}); f.admits(t, db) {
		t.Error("a policy that is not saved suffices")
	}
	require.NoError(t, os.Remove(file+".new"))
	if !f.knowsGroupsOf(start) || !f.admits(t, db) {
		t.Error("the instance gets no port with its policy")
	}
}
