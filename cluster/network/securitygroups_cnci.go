package network

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// routedFilter builds the security groups of one of a CNCI's tables. They filter in the forward
// hook, after DNAT and before SNAT.
type routedFilter struct {
	subnet    Subnet
	family    string // ip or ip6
	forwarded bool   // the table serves forwarders
}

// filterRouted adds the subnet's security groups to a CNCI's table, and nothing if it has none.
func filterRouted(table Table, subnet Subnet) Table {
	f, policy := routedFilter{subnet: subnet, family: table.ID.Family}, subnet.Policy
	f.forwarded = slices.ContainsFunc(table.Sets, func(s Set) bool { return s.Name == forwardedSet })
	if !policy.Restricts() || f.family == "ip6" && !subnet.Prefix6.IsValid() {
		return table
	}
	table.Sets = append(table.Sets, f.confinedSet(), f.set("ingress_links", securitygroup.Group{Members: policy.Ingress}))
	for _, g := range policy.Groups {
		table.Sets = append(table.Sets, f.set("group_"+groupLabel(g.Name), g))
	}
	for _, d := range []direction{outbound, inbound} {
		table.Sets = append(table.Sets, f.set(d.name, d.restricting(policy)...))
		table.Chains = append(table.Chains, f.chains(d)...)
	}
	table.Chains = append(table.Chains, f.confinedChain())
	return table.sorted()
}

func (f routedFilter) set(name string, groups ...securitygroup.Group) Set {
	kind, prefix := "ipv4_addr", f.subnet.Prefix
	if f.family == "ip6" {
		kind, prefix = "ipv6_addr", f.subnet.Prefix6
	}
	return memberSet(name, kind, func(member netip.Addr) string {
		host, inside := cluster.HostNumber(f.subnet.Prefix, member)
		if !inside {
			return ""
		}
		return cluster.HostAddress(prefix, host).String()
	}, groups...)
}

func (f routedFilter) chains(d direction) (chains []Chain) {
	rules := []Rule{
		{"established", `ct state established,related accept`},
		{"open", fmt.Sprintf(`%s != "%s" accept`, d.selfLink, SubnetLink)},
		{"open", fmt.Sprintf(`%s %s != @%s accept`, f.family, d.self, d.name)},
		{"trusted", fmt.Sprintf(`iifname "%s" %s saddr @ingress_links accept`, SubnetLink, f.family)},
	}
	for _, g := range d.restricting(f.subnet.Policy) {
		chain := Chain{Name: d.name + "_" + groupLabel(g.Name)}
		chain.Rules = d.allowRules(g, f.family, "accept", func(rule cluster.Rule) (string, bool) { return f.matchPeer(d, rule) })
		if d.name == inbound.name && f.forwarded {
			chain.Rules = append(chain.Rules, d.allowRules(g, f.family, "accept", f.matchForwarded)...)
		}
		chains = append(chains, chain)
		rules = append(rules, Rule{"group", fmt.Sprintf(`%s %s @group_%s jump %s`, f.family, d.self, groupLabel(g.Name), chain.Name)})
	}
	rules = append(rules,
		Rule{d.refusal, `ct state new meta l4proto tcp counter reject with tcp reset`},
		Rule{d.refusal, `ct state new counter reject`},
		// A reset for a stray segment could end an allowed connection.
		Rule{d.refusal, `counter drop`},
	)
	return append(chains, Chain{Name: d.name, Type: "filter", Hook: "forward", Priority: priorityFilter + d.priority, Policy: "accept", Rules: rules})
}

// matchPeer distinguishes inside from outside by interface, because the underlay may overlap the
// subnet's range.
func (f routedFilter) matchPeer(d direction, rule cluster.Rule) (match string, possible bool) {
	inside, outside := fmt.Sprintf(`%s "%s" `, d.peerLink, SubnetLink), fmt.Sprintf(`%s != "%s" `, d.peerLink, SubnetLink)
	if name, isGroup := rule.Group(); isGroup {
		return fmt.Sprintf("%s%s %s @group_%s ", inside, f.family, d.peer, groupLabel(name)), hasGroup(f.subnet.Policy, name)
	}
	if prefix, isPrefix := rule.Prefix(); isPrefix {
		return fmt.Sprintf("%s%s %s %s ", outside, f.family, d.peer, prefix), prefix.Addr().Is4() == (f.family == "ip")
	}
	if d.name == inbound.name && f.forwarded { // see matchForwarded
		inside += fmt.Sprintf("ip saddr %s ", f.subnet.Prefix)
	}
	match, possible = map[string]string{cluster.PeerSubnet: inside, cluster.PeerOutside: outside, cluster.PeerAny: ""}[rule.Peer()]
	return match, possible
}

// matchForwarded matches the outside clients of ports on the ingress nodes. They arrive by the
// subnet's link, where only forwarders can send with foreign addresses.
func (f routedFilter) matchForwarded(rule cluster.Rule) (match string, possible bool) {
	match = fmt.Sprintf("ip saddr != %s ", f.subnet.Prefix)
	if prefix, isPrefix := rule.Prefix(); isPrefix {
		return fmt.Sprintf("%sip saddr %s ", match, prefix), prefix.Addr().Is4()
	}
	return match, rule.Peer() == cluster.PeerOutside
}

// confinedSet has all addresses that confined instances can send from, including link-local ones.
func (f routedFilter) confinedSet() Set {
	members := slices.Collect(maps.Keys(f.subnet.Policy.Confined()))
	set := f.set("confined", securitygroup.Group{Members: members})
	for _, member := range members {
		if f.family == "ip6" && f.subnet.Prefix.Contains(member) {
			set.Elements[cluster.LinkLocal(MACOf(member)).String()] = true
		}
	}
	return set
}

// confinedChain blocks confined instances from dnsmasq, which forwards queries. It catches the
// queries that are not redirected to AliasPort: older flows, and those from link-local addresses.
func (f routedFilter) confinedChain() Chain {
	match := fmt.Sprintf(`iifname "%s" %s saddr @confined`, SubnetLink, f.family)
	return Chain{Name: "confined", Type: "filter", Hook: "input", Priority: priorityFilter - 1, Policy: "accept", Rules: []Rule{
		{GroupOutbound, fmt.Sprintf(`tcp dport %d %s counter reject with tcp reset`, DNSPort, match)},
		{GroupOutbound, fmt.Sprintf(`udp dport %d %s counter drop`, DNSPort, match)},
	}}
}
