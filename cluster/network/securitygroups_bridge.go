package network

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// flowTimeout is how long a UDP flow is remembered after its last datagram.
const flowTimeout = 2 * time.Minute

// A UDP flow is remembered for each local port that it passes, as the port, its peer's MAC, and the
// UDP ports of both. The next holder of an address has another port, and so inherits no flow.
const (
	flowType     = "ifname . ether_addr . inet_service . inet_service"
	senderFlow   = "iifname . ether daddr . udp sport . udp dport"
	receiverFlow = "oifname . ether saddr . udp dport . udp sport"
)

// filterPorts adds the security groups of a node's subnets to its bridge table, and nothing if no
// subnet has any.
//
// The sender's node and the receiver's node each enforce both directions. So a node with a stale
// policy cannot grant a reused address the rights of its former holder: the new holder's own node
// has at least the policy version that its start command required.
func filterPorts(table Table, wanted Node) Table {
	filters := map[string]*bridgeFilter{}
	for _, subnet := range wanted.Subnets {
		if subnet.Policy.Restricts() {
			filters[subnet.ID] = &bridgeFilter{subnet: subnet, label: BridgeName(subnet.ID) + "_", ports: map[netip.Addr]string{}, links: []string{VXLANName(subnet.ID)}}
		}
	}
	if len(filters) == 0 {
		return table
	}
	for _, port := range wanted.Ports {
		if f := filters[port.Subnet]; f != nil && port.Kind != Gateway && port.Kind != Forwarder {
			f.addPort(port)
		}
	}
	for _, d := range []direction{outbound, inbound} {
		subnets := Set{Name: d.name, Type: "ifname : verdict", Elements: map[string]bool{}}
		for _, f := range filters {
			for _, link := range f.links {
				subnets.Elements[quoted(link)+" : goto "+f.label+d.name] = true
			}
		}
		table.Sets = append(table.Sets, subnets)
		table.Chains = append(table.Chains, bridgeBaseChain(d))
	}
	table.Chains = append(table.Chains, controlChain())
	for _, f := range filters {
		table.Sets = append(table.Sets, f.sets()...)
		table.Chains = slices.Concat(table.Chains, f.outboundChains(), f.inboundChains(), f.flowChains())
	}
	return table.sorted()
}

// bridgeBaseChain accepts packets that cannot open a connection, and sends the rest to their
// subnet's chain.
func bridgeBaseChain(d direction) Chain {
	var rules []Rule
	if d.name == outbound.name {
		// A fragment at offset 8 could overwrite the checked TCP flags (RFC 1858). In IPv6 it may
		// claim any protocol, because only the first fragment's counts (RFC 8200, section 4.5).
		rules = []Rule{
			{"tiny-fragment", `ip frag-off & 0x1fff == 1 ip protocol tcp counter drop`},
			{"tiny-fragment", `frag frag-off 1 counter drop`},
		}
	}
	rules = append(rules,
		Rule{"established", `tcp flags & (syn|ack) != syn accept`},
		Rule{"arp", `ether type arp accept`},
		Rule{"fragment", `ip frag-off & 0x1fff != 0 accept`},
		Rule{"fragment", `frag frag-off != 0 accept`},
		Rule{"control", `ip protocol icmp jump control`},
		Rule{"control", `ether type ip6 meta l4proto ipv6-icmp jump control`},
		Rule{"subnet", `iifname vmap @` + d.name},
	)
	return Chain{Name: d.name, Type: "filter", Hook: "forward", Priority: priorityBridgeFilter + d.priority, Policy: "accept", Rules: rules}
}

// controlChain passes echo replies, errors, neighbour discovery and multicast reports.
func controlChain() Chain {
	chain := Chain{Name: "control"}
	for _, kind := range []string{"echo-reply", "destination-unreachable", "time-exceeded", "parameter-problem"} {
		chain.Rules = append(chain.Rules, Rule{"control", "icmp type " + kind + " accept"}, Rule{"control", "icmpv6 type " + kind + " accept"})
	}
	for _, kind := range []string{
		"packet-too-big", "nd-neighbor-solicit", "nd-neighbor-advert", "nd-router-solicit", "mld-listener-report", "mld-listener-done", "mld2-listener-report",
	} {
		chain.Rules = append(chain.Rules, Rule{"control", "icmpv6 type " + kind + " accept"})
	}
	return chain
}

// bridgeFilter builds the sets and chains of one subnet. Subnets share none, because equal
// addresses give equal MACs.
type bridgeFilter struct {
	subnet Subnet
	label  string                // begins the names of its sets and chains
	ports  map[netip.Addr]string // the local ones, as elements
	links  []string              // by which frames of instances enter its bridge
}

func (f *bridgeFilter) addPort(port Port) {
	f.links = append(f.links, NodeEnd(port.Instance))
	for _, address := range port.Addresses {
		f.ports[address] = quoted(NodeEnd(port.Instance))
	}
}

func (f *bridgeFilter) macsOf(group string) string  { return f.label + "macs_" + groupLabel(group) }
func (f *bridgeFilter) portsOf(group string) string { return f.label + "ports_" + groupLabel(group) }

func (f *bridgeFilter) sets() []Set {
	policy := f.subnet.Policy
	mac := func(member netip.Addr) string {
		if !f.subnet.Prefix.Contains(member) {
			return ""
		}
		return MACOf(member).String()
	}
	port := func(member netip.Addr) string { return f.ports[member] }
	sets := []Set{
		{Name: f.label + "flows", Type: flowType, Noted: true, Timeout: flowTimeout, Elements: map[string]bool{}},
		// The CNCI filters routed traffic itself, and ingress nodes connect only to the ports of
		// routes.
		memberSet(f.label+"trusted", "ether_addr", mac, securitygroup.Group{Members: append([]netip.Addr{f.subnet.Gateway}, policy.Ingress...)}),
		memberSet(f.label+"senders", "ether_addr", mac, outbound.restricting(policy)...),
		memberSet(f.label+"receivers", "ether_addr", mac, inbound.restricting(policy)...),
		memberSet(f.label+"receiver_ports", "ifname", port, inbound.restricting(policy)...),
	}
	for _, g := range policy.Groups {
		sets = append(sets, memberSet(f.macsOf(g.Name), "ether_addr", mac, g))
		if !g.Inbound.IsZero() {
			sets = append(sets, memberSet(f.portsOf(g.Name), "ifname", port, g))
		}
	}
	return sets
}

// exemptions pass the frames of trusted senders, those for the CNCI, and those of known UDP flows.
// Copies that the bridge floods to other instances are not for the CNCI.
func (f *bridgeFilter) exemptions(knownFlow string) []Rule {
	flows := " @" + f.label + "flows "
	return []Rule{
		{"trusted", fmt.Sprintf(`ether saddr @%strusted accept`, f.label)},
		{"gateway", fmt.Sprintf(`ether daddr %s oifname != "cp*" accept`, MACOf(f.subnet.Gateway))},
		{"dhcp", `udp dport 67 oifname != "cp*" accept`},
		{"dhcp", `udp dport 547 oifname != "cp*" accept`},
		{"flow", `iifname "cx*" ` + receiverFlow + flows + knownFlow},
		{"flow", `oifname "cx*" ` + senderFlow + flows + knownFlow},
		{"flow", senderFlow + flows + receiverFlow + flows + knownFlow},
	}
}

func (f *bridgeFilter) outboundChains() (chains []Chain) {
	rules := append(f.exemptions("accept"), Rule{"open", fmt.Sprintf(`ether saddr != @%ssenders accept`, f.label)})
	for _, g := range outbound.restricting(f.subnet.Policy) {
		chain := f.groupChain(outbound, g, "accept")
		chains = append(chains, chain)
		rules = append(rules, Rule{"group", fmt.Sprintf(`ether saddr @%s jump %s`, f.macsOf(g.Name), chain.Name)})
	}
	return append(chains, Chain{Name: f.label + outbound.name, Rules: append(rules, Rule{outbound.refusal, `counter drop`})})
}

// inboundChains match a local receiver by its port, not by its MAC, because it also receives frames
// for other MACs, such as broadcasts.
func (f *bridgeFilter) inboundChains() (chains []Chain) {
	allowed := "goto " + f.label + "allowed"
	rules := append(f.exemptions("goto "+f.label+"remember"),
		Rule{"open", fmt.Sprintf(`oifname != @%sreceiver_ports ether daddr != @%[1]sreceivers %s`, f.label, allowed)})
	for _, g := range inbound.restricting(f.subnet.Policy) {
		chain := f.groupChain(inbound, g, allowed)
		chains = append(chains, chain)
		rules = append(rules,
			Rule{"group", fmt.Sprintf(`oifname @%s jump %s`, f.portsOf(g.Name), chain.Name)},
			Rule{"group", fmt.Sprintf(`oifname "cx*" ether daddr @%s jump %s`, f.macsOf(g.Name), chain.Name)})
	}
	return append(chains, Chain{Name: f.label + inbound.name, Rules: append(rules, Rule{inbound.refusal, `counter drop`})})
}

func (f *bridgeFilter) groupChain(d direction, g securitygroup.Group, verdict string) Chain {
	return Chain{Name: f.label + d.name + "_" + groupLabel(g.Name), Rules: d.allowRules(g, "bridge", verdict, func(rule cluster.Rule) (string, bool) {
		if name, isGroup := rule.Group(); isGroup {
			return fmt.Sprintf("ether %s @%s ", d.peer, f.macsOf(name)), hasGroup(f.subnet.Policy, name)
		}
		return "", rule.Peer() == cluster.PeerSubnet || rule.Peer() == cluster.PeerAny
	})}
}

// flowChains accept a frame that both directions allow. They remember a UDP flow only if its
// replies could be refused. If the set is full, the update fails and the frame still passes.
func (f *bridgeFilter) flowChains() []Chain {
	return []Chain{
		{Name: f.label + "allowed", Rules: []Rule{
			{"open", fmt.Sprintf(`ether saddr != @%sreceivers ether daddr != @%[1]ssenders accept`, f.label)},
			{"flow", "goto " + f.label + "remember"},
		}},
		{Name: f.label + "remember", Rules: []Rule{
			{"flow", fmt.Sprintf(`iifname "cp*" update @%sflows { %s }`, f.label, senderFlow)},
			{"flow", fmt.Sprintf(`oifname "cp*" update @%sflows { %s }`, f.label, receiverFlow)},
			{"allow", "accept"},
		}},
	}
}
