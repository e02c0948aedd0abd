package usecase

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
	"github.com/ciaocloud/ciao/internal/require"
)

// closedWorkload creates the workload db, in a group of that name that accepts nothing.
func (w *world) closedWorkload() cluster.SecurityGroup {
	w.t.Helper()
	group := cluster.SecurityGroup{ID: "0199f000-0000-7000-8000-0000000000db", Name: "db", Tenant: w.tenant.ID, Inbound: cluster.Rules{None: true}}
	w.write(func(tx store.Tx) error { return state.SecurityGroups.Add(tx, group) })
	spec := containerSpec()
	spec.SecurityGroups = []string{"db"}
	_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "db", Spec: spec})
	require.NoError(w.t, err)
	return group
}

// policies are those of all nodes that have an instance of the only subnet, and of its CNCIs. mu is
// held.
func (f *fakeCluster) policies() (all []securitygroup.Policy) {
	for _, node := range f.nodes {
		for _, paths := range node.paths {
			if len(node.instances) > 0 {
				all = append(all, paths.Policy.Unpack())
			}
		}
	}
	for _, agent := range f.agents {
		all = append(all, agent.policy.Unpack())
	}
	return all
}

// checkGroupsAtStarts requires that the CNCI and every node have exactly an instance's groups when
// its start arrives.
func (w *world) checkGroupsAtStarts() {
	w.fake.with(func() {
		w.fake.onStart = func(node string, s payload.Start) (cluster.State, string, bool) {
			for _, policy := range append(w.fake.policies(), w.fake.nodes[node].paths[s.Network.Subnet.ID].Policy.Unpack()) {
				if got := policy.GroupsOf(state.IPv4Of(s.Network.Addresses)); len(got) != len(s.Spec.SecurityGroups) {
					w.t.Errorf("%s starts with the groups %v while a filter has %v", s.Name, s.Spec.SecurityGroups, got)
				}
			}
			return "", "", false
		}
	})
}

func (w *world) untilPolicies(what string, holds func(securitygroup.Policy) bool) {
	w.t.Helper()
	w.until(what, func() (all bool) {
		w.fake.with(func() {
			all = !slices.ContainsFunc(w.fake.policies(), func(p securitygroup.Policy) bool { return !holds(p) })
		})
		return all
	})
}

func TestPolicyPrecedesStartsAndFollowsChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.fake.addNode(2)
		w.checkGroupsAtStarts()
		group := w.closedWorkload()
		w.create(2, "web")
		w.untilState(cluster.Active, 2)
		w.untilPolicies("no policy without members", func(p securitygroup.Policy) bool { return p.Groups == nil })
		w.createOf("db", "db", 2)
		w.untilState(cluster.Active, 4)

		freed := state.IPv4Of(w.instance("db-1").Addresses)
		_, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "db-1", false)
		require.NoError(t, err)
		w.until("db-1 is gone", func() bool { return len(w.instances()) == 3 })
		w.create(1, "heir")
		w.untilState(cluster.Active, 4)
		if got := state.IPv4Of(w.instance("heir").Addresses); got != freed {
			t.Fatalf("the next instance has %s, not %s", got, freed)
		}

		heir, db := securitygroup.End{Address: freed}, securitygroup.End{Address: state.IPv4Of(w.instance("db-2").Addresses)}
		group.Inbound = cluster.Rules{Allow: []cluster.Rule{{From: cluster.PeerSubnet}}}
		w.write(func(tx store.Tx) error { return state.SecurityGroups.Update(tx, group) })
		w.untilPolicies("a new rule", func(p securitygroup.Policy) bool { return p.Allows(heir, db, cluster.TCP, 1) })

		attached, link := w.instance("heir"), netip.MustParseAddr("172.16.0.200")
		attached.Spec.SecurityGroups = []string{"missing"}
		w.write(func(tx store.Tx) error { return state.Instances.Put(tx, attached) })
		w.untilPolicies("a missing group is closed", func(p securitygroup.Policy) bool {
			return !p.Allows(heir, db, cluster.TCP, 1) && !p.Allows(db, heir, cluster.TCP, 1)
		})

		setLinks := func(links ...cluster.IngressLink) {
			w.write(func(tx store.Tx) error {
				subnet, _ := state.Subnets.Get(tx, attached.Subnet)
				subnet.Links = links
				return state.Subnets.Put(tx, subnet)
			})
		}
		setLinks(cluster.IngressLink{Node: attached.Node, Address: link})
		w.untilPolicies("an ingress link", func(p securitygroup.Policy) bool {
			return p.Allows(securitygroup.End{Address: link}, heir, cluster.TCP, 1)
		})
		setLinks() // its address was never allocated
	})
}

func TestGroupsWaitForAnOlderCNCI(t *testing.T) {
	inWorld(t, func(w *world) {
		older := w.fake.order[0]
		w.install(older, cluster.FeatureSecurityGroups)
		w.create(1, "before")
		w.untilState(cluster.Active, 1)
		w.fake.addNode(2)
		w.closedWorkload()
		w.createOf("db", "db", 1)
		w.create(1, "plain")
		w.until("it says why it waits", func() bool { return strings.Contains(w.instance("db").Reason, "cannot enforce security groups") })
		w.untilState(cluster.Active, 2)

		subnet, _ := state.Subnets.Get(reader(w), w.instance("db").Subnet)
		if needs := state.Needs(reader(w), state.NewCNCI(subnet, time.Now())); !slices.Contains(needs, cluster.FeatureSecurityGroups) {
			t.Errorf("a stand-in needs only %v", needs)
		}

		// The upgraded agent reports the revision that its predecessor has stored without the
		// policy.
		w.checkGroupsAtStarts()
		w.install(older, "")
		w.fake.with(func() { w.fake.agentReport(subnet.CNCI, w.fake.agents[subnet.CNCI], true) })
		w.untilState(cluster.Active, 3)
	})
}
