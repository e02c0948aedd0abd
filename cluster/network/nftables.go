package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// VXLANPort is the UDP port of the tunnels.
const VXLANPort = cluster.VXLANPort

// Names of rules whose counters show what was refused.
const (
	ForgedMAC  = "forged-mac"
	ForgedIP   = "forged-ip"
	ForgedARP  = "forged-arp"
	DHCPServer = "dhcp-server"

	ForgedIP6 = "forged-ip6"
	// a neighbour advertisement for an address that is not the port's own
	ForgedNeighbour = "forged-neighbour"
	RouterIP6       = "router-ip6" // messages that only routers send: advertisements, redirects
	DHCPServer6     = "dhcp-server-ip6"
	// headers behind which others could hide, and protocols that are not passed
	HeadersIP6 = "headers-ip6"

	// a frame of another CNCI than the one that serves its subnet on this node
	FormerGateway = "former-gateway"

	Other    = "other"
	Stranger = "stranger" // VXLAN from an address that is not a peer of that network
	Blocked  = "blocked"  // a tenant's packet to the underlay
	Refused  = "refused"  // a tenant's packet to the CNCI itself

	NoBackend = "no-backend" // a connection to a service that has no ready instance
)

// Priorities of base chains, as nft names them.
const (
	priorityRaw          = -300
	priorityBridgeFilter = -200
	priorityMangle       = -150
	priorityFilter       = 0
	priorityDestination  = -100
	prioritySource       = 100
)

// HeardSet are the ports of virtual machines whose guests have asked for their address or used it,
// since they were last taken from it. What tells it is seldom, so that it costs no other frame
// anything. A set that is full only means that nothing is noted.
const HeardSet = "heard"

const (
	// who configures itself, while the carriers of the others do that
	guest = `iifname != @configured `
	note  = `add @` + HeardSet + ` { iifname }`
)

// portsTable lets a port send only with its own addresses. What is not in its sets does not pass,
// so that a port may only be brought up when its elements are there, and forgetting one closes it.
// Only the ports of CNCIs and forwarders need none, because they route, and run no tenant's code.
// Nothing is delivered to the bridge itself: a node's namespace has its address on the underlay,
// and the kernel would answer for it on every link (the weak host model, RFC 1122).
func portsTable(allowed allowed) Table {
	return Table{
		ID: TableID{"bridge", TableName},
		Sets: []Set{
			{Name: "addresses", Type: "ifname . ether_addr . ipv4_addr", Elements: allowed.addresses},
			{Name: "addresses6", Type: "ifname . ether_addr . ipv6_addr", Elements: allowed.addresses6},
			{Name: "configured", Type: "ifname", Elements: allowed.configured},
			{Name: "gateways", Type: "ifname . ether_addr", Elements: allowed.gateways},
			{Name: HeardSet, Type: "ifname", Noted: true, Elements: map[string]bool{}},
			{Name: "ipv4only", Type: "ifname", Elements: allowed.ipv4Only},
			{Name: "senders", Type: "ifname . ether_addr", Elements: allowed.senders},
		},
		Chains: []Chain{
			{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityBridgeFilter, Policy: "accept", Rules: []Rule{
				{"advertisement", `icmpv6 type nd-router-advert oifname @configured drop`},
				{"advertisement", `icmpv6 type nd-router-advert oifname @ipv4only drop`},
			}},
			{Name: "input", Type: "filter", Hook: "input", Priority: priorityBridgeFilter, Policy: "drop"},
			{Name: "prerouting", Type: "filter", Hook: "prerouting", Priority: priorityBridgeFilter, Policy: "drop", Rules: slices.Concat([]Rule{
				{FormerGateway, `iifname "cx*" iifname . ether saddr @gateways counter drop`},
				{"tunnel", `iifname "cx*" ether type ip accept`},
				// most frames end here; no rule below would drop these
				{"own", `ip protocol tcp iifname . ether saddr . ip saddr @addresses accept`},
				{"tunnel", `iifname "cx*" ether type arp accept`},
				{"tunnel", `iifname "cx*" ether type ip6 accept`},
				{"gateway", `iifname "cg*" accept`},
				{"own-ip6", `ip6 nexthdr tcp ` + ownIP6 + ` accept`},
				{ForgedMAC, `iifname . ether saddr != @senders counter drop`},
				{"heard", guest + `iifname . arp saddr ether . arp saddr ip @addresses ` + note},
				{"arp-probe", `arp operation request arp saddr ip 0.0.0.0 iifname . arp saddr ether @senders accept`},
				{"arp", `iifname . arp saddr ether . arp saddr ip @addresses accept`},
				{ForgedARP, `ether type arp counter drop`},
				{DHCPServer, `ether type ip udp sport 67 counter drop`},
				{"heard", guest + `ip saddr 0.0.0.0 udp sport 68 udp dport 67 ` + note},
				{"dhcp-client", `ip saddr 0.0.0.0 udp sport 68 udp dport 67 accept`},
				{"own", `iifname . ether saddr . ip saddr @addresses accept`},
				{ForgedIP, `ether type ip counter drop`},
			}, portRules6(), []Rule{{Other, `counter drop`}})},
		},
	}
}

// InstancesAt are the instances with the named ports, as elements of HeardSet.
func InstancesAt(links []string, ports []Port) (instances []string) {
	for _, port := range ports {
		if slices.Contains(links, quoted(NodeEnd(port.Instance))) {
			instances = append(instances, port.Instance)
		}
	}
	return instances
}

// allowed are the addresses that ports may send from, as elements of sets. It also lists the ports
// whose carriers configure all addresses and routes themselves: if their kernel heard of a router
// first, it would make a route that collides with the carrier's. Guests without an IPv6 address
// hear of no router either, or they would wait for DHCPv6.
type allowed struct{ senders, addresses, addresses6, configured, ipv4Only, gateways map[string]bool }

func newAllowed() allowed {
	return allowed{map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}}
}

// addGateway closes a subnet's tunnel to the gateway's MAC, if the paths lead to this node. A CNCI
// that is cut off from the controller does not know that it was replaced. The bridge would learn
// from its frames, and send it those that are meant for its successor.
func (a allowed) addGateway(subnet Subnet, own netip.Addr) {
	gateway := Neighbour{MAC: MACOf(subnet.Gateway).String(), Node: own}
	if slices.Contains(subnet.Neighbours, gateway) {
		a.gateways[quoted(VXLANName(subnet.ID))+" . "+gateway.MAC] = true
	}
}

func (a allowed) add(port Port) {
	sender := quoted(NodeEnd(port.Instance)) + " . " + port.MAC
	a.senders[sender] = true
	if port.Kind == Veth {
		a.configured[quoted(NodeEnd(port.Instance))] = true
	} else if !slices.ContainsFunc(port.Addresses, netip.Addr.Is6) {
		a.ipv4Only[quoted(NodeEnd(port.Instance))] = true
	}
	for _, address := range port.Addresses {
		if address.Is4() {
			a.addresses[sender+" . "+address.String()] = true
			continue
		}
		a.addresses6[sender+" . "+address.String()] = true
		// neighbour discovery needs it
		a.addresses6[sender+" . "+LinkLocalOf(port.MAC).String()] = true
	}
}

// nodeTable accepts VXLAN from current peers only, each for its own networks, and the protocols of
// the cluster's daemons. It does not track connections, because every packet of the tunnel would
// pay for that.
//
// A node routes nothing. But if somebody loads br_netfilter, bridged frames also appear in forward,
// until the settings of that module are made.
func nodeTable(peers map[string]bool, control []netip.AddrPort, moves uint16, ingress bool) Table {
	input := []Rule{
		{"tunnel", fromPeer + ` accept`},
		{Stranger, fmt.Sprintf(`udp dport %d counter drop`, VXLANPort)},
		{"loopback", `iifname "lo" accept`},
		{"echo", fmt.Sprintf(`iifname "%s" icmp type echo-request accept`, Underlay)},
		{"errors", fmt.Sprintf(`iifname "%s" icmp type destination-unreachable accept`, Underlay)},
	}
	for _, from := range control {
		input = append(input, Rule{"control", fmt.Sprintf(`iifname "%s" ip saddr %s tcp sport %d accept`, Underlay, from.Addr(), from.Port())})
	}
	if moves != 0 { // connections to the node's port, and answers from that of another node
		input = append(input,
			Rule{"moves", fmt.Sprintf(`iifname "%s" tcp dport %d accept`, Underlay, moves)},
			Rule{"moves", fmt.Sprintf(`iifname "%s" tcp sport %d tcp flags & (syn|ack) != syn accept`, Underlay, moves)})
	}
	if ingress {
		input = append(input, servedRules()...)
	}
	return Table{
		ID:   TableID{"ip", TableName},
		Sets: []Set{peersSet(peers)},
		Chains: []Chain{
			{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityFilter, Policy: "drop", Rules: []Rule{
				{"bridged", `iifname "cb*" oifname "cb*" accept`},
			}},
			{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "drop", Rules: append(input, Rule{Other, `counter drop`})},
		},
	}
}

// tunnelTable accepts VXLAN from current peers only, where the tunnels end at the machine's own
// address. It leaves everything else there alone. Datagrams of tunnels are not tracked, because
// each would pay for that. A firewall of the machine has to accept them as well.
func tunnelTable(cluster string, peers map[string]bool) Table {
	port := fmt.Sprintf(`udp dport %d `, VXLANPort)
	return Table{
		ID:   TableID{"ip", TunnelTable(cluster)},
		Sets: []Set{peersSet(peers)},
		Chains: []Chain{
			{Name: "output", Type: "filter", Hook: "output", Priority: priorityRaw, Policy: "accept", Rules: []Rule{{"tunnel", port + `notrack accept`}}},
			{Name: "prerouting", Type: "filter", Hook: "prerouting", Priority: priorityRaw, Policy: "accept", Rules: []Rule{
				{"tunnel", fromPeer + ` notrack accept`},
				{"echo", port + `@th,96,24 0 notrack accept`},
				{Stranger, port + `fib daddr type != unicast counter drop`},
				// What is not tracked is not translated. So nobody behind the machine, such as a
				// tenant, can send VXLAN with the machine's address, which its peers trust.
				{"forwarded", port + `notrack`},
			}},
		},
	}
}

// fromPeer matches a VXLAN datagram from a peer for a network of the peer. The network's number
// is in the 24 bits after the UDP header's eight bytes and VXLAN's first four (RFC 7348, section
// 5).
var fromPeer = fmt.Sprintf(`udp dport %d ip saddr . @th,96,24 @peers`, VXLANPort)

// peersSet writes a network's number as an address, because nft has no type for it: three bytes and
// a zero.
func peersSet(peers map[string]bool) Set {
	return Set{Name: "peers", Type: "ipv4_addr . ipv4_addr", Elements: peers}
}

// neverRouted are destinations that tenants' packets are never forwarded to: this host, loopback,
// link-local, multicast and reserved addresses (RFC 6890).
var neverRouted = []string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "240.0.0.0/4"}

// gatewayTable has the filter and NAT rules of a CNCI.
func gatewayTable(wanted CNCI, underlay netip.Prefix) Table {
	own := wanted.ownAddresses(underlay.Addr())
	return Table{
		ID:   TableID{"ip", TableName},
		Sets: append([]Set{wanted.backendsSet(), machinesSet("ipv4_addr", wanted.Machines, netip.Addr.Is4)}, wanted.Exceptions.sets()...),
		Chains: []Chain{
			{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityFilter, Policy: "drop", Rules: forwardRules(wanted, underlay)},
			{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "drop", Rules: append(refusalRules(), inputRules(wanted)...)},
			{Name: "output", Type: "filter", Hook: "output", Priority: priorityFilter, Policy: "accept", Rules: []Rule{silentAliasPort}},
			{Name: "postrouting", Type: "nat", Hook: "postrouting", Priority: prioritySource, Policy: "accept", Rules: append(sourceRules(wanted.side4()),
				Rule{"masquerade", fmt.Sprintf(`oifname "%s" ip saddr %s masquerade`, Underlay, wanted.Subnet.Prefix)},
			)},
			{Name: "translation", Type: "nat", Hook: "prerouting", Priority: priorityDestination, Policy: "accept", Rules: slices.Concat(
				portRules(wanted.Endpoints, wanted.side4(), own), loginRules(wanted.Endpoints, own),
				wanted.serviceRules(underlay.Addr()), destinationRules(wanted.side4()), wanted.Exceptions.siblingRules(underlay.Addr()),
			)},
		},
	}
}

func forwardRules(wanted CNCI, underlay netip.Prefix) []Rule {
	blocked := append([]netip.Prefix{underlay}, wanted.Blocked...)
	return append(slices.Concat(mappedRules(wanted.side4()), wanted.Exceptions.acceptRules(wanted.Subnet.Prefix),
		wanted.ingressRules(), blockedRules("ip", neverRouted, blocked)),
		Rule{"out", fmt.Sprintf(`iifname "%s" oifname "%s" ip saddr %s accept`, SubnetLink, Underlay, wanted.Subnet.Prefix)},
		Rule{"back", fmt.Sprintf(`iifname "%s" oifname "%s" ct state established,related accept`, Underlay, SubnetLink)},
		Rule{Other, `counter drop`},
	)
}

// metadata are addresses at which clouds tell a machine who it is. Others are link-local, and so
// never routed.
var metadata = []netip.Addr{netip.MustParseAddr("100.100.100.200"), netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("fd00:ec2::254")}

// machinesSet has the addresses of one family that belong to machines, or serve only them.
func machinesSet(kind string, machines []netip.Addr, is func(netip.Addr) bool) Set {
	set := Set{Name: "machines", Type: kind, Elements: map[string]bool{}}
	for _, address := range slices.Concat(machines, metadata) {
		if address = address.Unmap().WithZone(""); is(address) {
			set.Elements[address.String()] = true
		}
	}
	return set
}

// blockedRules drop packets from a tenant to destinations of one family, ip or ip6. Over IPv4,
// where other CNCIs publish their ports, the sender is told, so that it does not wait for a
// timeout.
func blockedRules(family string, never []string, blocked []netip.Prefix) []Rule {
	destinations := append(slices.Clone(never), "@machines")
	for _, prefix := range blocked {
		if prefix.Addr().Is4() == (family == "ip") {
			destinations = append(destinations, prefix.Masked().String())
		}
	}
	slices.Sort(destinations)
	var rules []Rule
	for _, destination := range slices.Compact(destinations) {
		match := fmt.Sprintf(`iifname "%s" %s daddr %s `, SubnetLink, family, destination)
		if family == "ip" && !slices.Contains(never, destination) {
			rules = append(rules, Rule{Blocked, match + `ip protocol tcp counter reject with tcp reset`}, Rule{Blocked, match + `counter reject`})
		} else {
			rules = append(rules, Rule{Blocked, match + `counter drop`})
		}
	}
	return rules
}

func inputRules(wanted CNCI) []Rule {
	gateway := wanted.Subnet.Gateway
	return []Rule{
		{"loopback", `iifname "lo" accept`},
		{"dhcp", fmt.Sprintf(`iifname "%s" udp sport 68 udp dport 67 accept`, SubnetLink)},
		{"dns", fmt.Sprintf(`iifname "%s" ip daddr %s udp dport 53 accept`, SubnetLink, gateway)},
		{"dns", fmt.Sprintf(`iifname "%s" ip daddr %s tcp dport 53 accept`, SubnetLink, gateway)},
		{"echo", fmt.Sprintf(`iifname "%s" ip daddr %s icmp type echo-request accept`, SubnetLink, gateway)},
		{"probed", fmt.Sprintf(`iifname "%s" ip daddr %s ct state established accept`, SubnetLink, gateway)},
		{Refused, fmt.Sprintf(`iifname "%s" counter drop`, SubnetLink)},
		{"back", `ct state established,related accept`},
		{"echo", fmt.Sprintf(`iifname "%s" icmp type echo-request accept`, Underlay)},
		{Other, `counter drop`},
	}
}
