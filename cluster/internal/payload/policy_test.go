package payload_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
	"github.com/ciaocloud/ciao/internal/require"
)

func members(hosts ...uint32) (addresses []netip.Addr) {
	for _, host := range hosts {
		addresses = append(addresses, cluster.HostAddress(netip.MustParsePrefix("172.16.0.0/16"), host))
	}
	return addresses
}

func secured(version uint64, groups ...securitygroup.Group) payload.SubnetPaths {
	p := state(version, map[byte]byte{1: 1, 2: 1})
	p.Policy, p.Secured = payload.PackPolicy(securitygroup.Policy{Groups: groups}), len(groups) > 0
	return p
}

func overTheWire(t *testing.T, p payload.SubnetPaths) (received payload.SubnetPaths, size int) {
	t.Helper()
	data, err := payload.Encode(p)
	require.NoError(t, err)
	received, err = payload.Decode[payload.SubnetPaths](data)
	require.NoError(t, err)
	return received, len(data)
}

func TestPolicySurvivesPacking(t *testing.T) {
	want := securitygroup.Policy{Ingress: members(9), Groups: []securitygroup.Group{
		{Name: "app", Members: members(2, 3, 700), Outbound: cluster.Rules{Allow: []cluster.Rule{
			{To: "db", Port: cluster.PortRange{First: 5432, Last: 5433}}, {To: "2001:db8::/32", Protocol: cluster.ICMP}, {To: cluster.PeerOutside},
		}}},
		{Name: "db", Members: members(4), Inbound: cluster.Rules{Allow: []cluster.Rule{{From: "absent"}}}, Outbound: cluster.Rules{None: true}},
	}}
	received, _ := overTheWire(t, payload.SubnetPaths{Policy: payload.PackPolicy(want)})
	want.Groups[1].Inbound = cluster.Rules{None: true} // still closed without its only rule
	if diff := cmp.Diff(want, received.Policy.Unpack(), cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Error("(-want +got):", diff)
	}
}

func TestPolicyFollowsChanges(t *testing.T) {
	db := func(closed bool, hosts ...uint32) securitygroup.Group {
		return securitygroup.Group{Name: "db", Members: members(hosts...), Inbound: cluster.Rules{None: closed}}
	}
	node := secured(1)
	for _, step := range []struct {
		next  payload.SubnetPaths
		whole bool
	}{
		{secured(2, db(true, 2, 3)), true},
		{secured(3, db(true, 2, 3)), false},
		{secured(4, db(true, 1, 3, 4)), false},
		{secured(5, db(false, 3)), true},
		{secured(6), false},
	} {
		news, _ := overTheWire(t, step.next.NewsTo(node))
		older := node // as an older launcher has saved it
		older.Policy = nil
		if _, follows := older.Follow(news); follows != (step.whole || !step.next.Secured) {
			t.Errorf("version %d: a node without the policy follows: %t", news.Version, follows)
		}
		older.Version = news.Version
		if _, follows := older.Follow(news.Head()); follows == step.next.Secured {
			t.Errorf("version %d: a node without the policy takes the head: %t", news.Version, follows)
		}
		var follows bool
		if node, follows = node.Follow(news); !follows || !node.Same(step.next) || (news.Policy != nil) != step.whole {
			t.Errorf("version %d: the news are %+v, and give %+v", news.Version, news, node.Policy)
		}
	}
}

func TestLargestPolicyFits(t *testing.T) {
	const instances = 4000
	groups := make([]securitygroup.Group, cluster.MaxTenantSecurityGroups)
	for n := range groups {
		groups[n].Name = fmt.Sprintf("g%062d", n)
		for range cluster.MaxSecurityGroupRules {
			rule := cluster.Rule{From: "2001:db8::1", Protocol: cluster.UDP, Port: cluster.PortRange{First: 1000, Last: 2000}}
			groups[n].Inbound.Allow = append(groups[n].Inbound.Allow, rule)
		}
	}
	for n := range instances * cluster.MaxInstanceSecurityGroups {
		g := &groups[n%len(groups)]
		g.Members = append(g.Members, members(uint32(16*(n/cluster.MaxInstanceSecurityGroups)))...)
	}
	paths := secured(1, groups...)
	if _, size := overTheWire(t, paths); size > paths.PolicyBytes() || paths.PolicyBytes() > 300<<10 {
		t.Errorf("it has %d bytes, and its bound is %d", size, paths.PolicyBytes())
	}
}

func TestDamagedMembersAreRefused(t *testing.T) {
	for _, data := range []string{"\x80", "\x01\x00", "\xff\xff\xff\xff\x0f\x01"} {
		if err := new(payload.Addresses).UnmarshalBinary([]byte(data)); err == nil {
			t.Errorf("%q is accepted", data)
		}
	}
}
