package reconciler

import (
	"net/netip"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func host(n byte) netip.Addr { return netip.AddrFrom4([4]byte{172, 16, 0, n}) }

func (n *network) addAliased(id, project string, address netip.Addr, aliases ...string) {
	n.observeAliases(cluster.Service{ID: id, Address: address, Spec: cluster.ServiceSpec{Project: project, Aliases: aliases}})
}

func TestProjectsOfACNCI(t *testing.T) {
	n := newNetwork(new(dueNetworks))
	n.addAliased("shop-db", "shop", host(254), "db")
	n.addAliased("shop-web", "shop", host(253))
	n.addAliased("blog-db", "blog", host(252), "db")
	n.addAliased("plain", "plain", host(251))
	n.projects.instances = map[string]projectInstance{
		"shop-db-1":  {service: "shop-db", address: host(2)},
		"shop-web-1": {service: "shop-web", address: host(3), ownDNS: true},
		"backup":     {project: "shop", address: host(4)},
		"plain-1":    {service: "plain", address: host(5)},
		"other-job":  {address: host(6)},
		"alone":      {address: host(7), ownDNS: true},
	}
	want := []payload.Project{
		{Members: []payload.ProjectMember{{Address: host(252), Aliases: []string{"db"}}}},
		{Members: []payload.ProjectMember{
			{Instances: []netip.Addr{host(4)}},
			{Address: host(254), Aliases: []string{"db"}, Instances: []netip.Addr{host(2)}},
			{Instances: []netip.Addr{host(3)}, OwnDNS: []netip.Addr{host(3)}},
		}},
		{Members: []payload.ProjectMember{{Instances: []netip.Addr{host(7)}, OwnDNS: []netip.Addr{host(7)}}}},
	}
	if diff := cmp.Diff(want, n.build(1, "ciao", nil).body.Projects, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Error("(-want +got):", diff)
	}
}

func TestAgentThatCannotResolveAliases(t *testing.T) {
	r, n := &Reconciler{}, newNetwork(new(dueNetworks))
	n.addAliased("db", "shop", host(254), "db")
	n.addAliased("plain", "plain", host(253))
	n.projects.instances = map[string]projectInstance{"db-1": {service: "db", address: host(2)}, "plain-1": {service: "plain", address: host(3)}}
	n.applied = n.build(1, "ciao", nil)
	r.aliasReport(n, n.agent, false)
	r.aliasReport(n, n.agent, false)
	if got := n.unresolved("db-1", time.Now()); got != agentLacksAliases || n.unresolved("plain-1", time.Now()) != "" || len(r.edits) != 1 {
		t.Errorf("the instance waits because %q, with %d events", got, len(r.edits))
	}
	if r.aliasReport(n, n.agent, true); n.applied != nil {
		t.Fatal("an upgraded agent does not get its configuration again")
	}
	n.applied = n.build(2, "ciao", nil)
	if r.aliasReport(n, n.agent, true); n.unresolved("db-1", time.Now()) != "" {
		t.Error("the instance still waits")
	}
	if n.addAliased("db", "shop", host(254), "db", "new"); n.unresolved("db-1", time.Now()) == "" || n.build(3, "ciao", nil).equal(n.applied) {
		t.Error("the instance would start without the new alias")
	}
}
