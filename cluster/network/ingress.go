package network

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// IngressLink connects a node's ingress proxy to a subnet.
type IngressLink struct {
	Subnet  string     // id
	Address netip.Addr // IPv4
	Ports   []uint16   // the only TCP ports to which it may open connections
	// Published are the ports of the machine that its forwarder leads to the CNCI.
	Published []MachinePort
	Prefix    netip.Prefix // of the subnet; only a forwarder needs it
}

// id identifies the link's port, and cannot collide with an instance's id. It includes the address,
// so that the link is recreated when its address, and therefore its MAC, changes.
func (l IngressLink) id() string { return "ingress/" + l.Subnet + "/" + l.Address.String() }

// Name is the name of the link's end in the proxy's namespace.
func (l IngressLink) Name() string { return EngineEnd(l.id()) }

// Port is the link's port in the node's network.
func (l IngressLink) Port() Port {
	return Port{Instance: l.id(), Subnet: l.Subnet, Kind: Veth, Ingress: true, MAC: cluster.HardwareAddress(l.Address), Addresses: []netip.Addr{l.Address}}
}

// IngressNamespace is the name of the network namespace of a node's proxy.
func IngressNamespace(cluster, node string) string { return NodeNamespace(cluster, node) + "-ingress" }

// IngressUser is the user and group id of the proxy. Distributions and systemd leave it unassigned,
// and unlike nobody it is shared with no other daemon.
const IngressUser = 65531

// IngressRoot is the root directory of a machine's proxies.
func IngressRoot(cluster string) string { return filepath.Join("/run/ciao", cluster, "ingress") }

// WebSocketInRoot is the path of the web daemon's Unix socket, as a proxy sees it.
const WebSocketInRoot = "/web/web.sock"

// IngressWebSocket is the Unix socket at which proxies expect the web daemon.
func IngressWebSocket(cluster string) string { return IngressRoot(cluster) + WebSocketInRoot }

// IngressPorts are the TCP ports of the ingress.
func IngressPorts() []uint16 { return []uint16{cluster.IngressHTTPPort, cluster.IngressHTTPSPort} }

// IngressSet names the set of the ingress's addresses in a [PublishedTable]. It tells the machine's
// own rules what the CNCI forwards.
const IngressSet = "ingress"

// IngressAddressSet returns the set [IngressSet] with the given addresses.
func IngressAddressSet(addresses []netip.Addr) Set {
	set := Set{Name: IngressSet, Type: "ipv4_addr", Elements: map[string]bool{}}
	for _, address := range addresses {
		set.Elements[address.String()] = true
	}
	return set
}

// IngressTableName is the name of the tables that confine a proxy.
const IngressTableName = TableName + "_ingress"

// Matches on the TCP flags SYN and ACK. The proxy's filters are stateless, because connections into
// two subnets can have the same 5-tuple.
const (
	withoutSYN = `ip protocol tcp @th,110,1 0`
	withoutACK = `ip protocol tcp @th,107,1 0`
)

// IngressLinksTable lets the links open TCP connections to their ports, and nothing else. It is in
// the node's namespace, because the proxy's ARP socket could bypass an output rule in its own.
func IngressLinksTable(links []IngressLink) Table {
	names, ports := map[string]bool{}, map[string]bool{}
	for _, link := range links {
		name := quoted(NodeEnd(link.id()))
		names[name] = true
		for _, port := range link.Ports {
			ports[fmt.Sprintf("%s . %d", name, port)] = true
		}
	}
	return Table{
		ID:   TableID{"bridge", IngressTableName},
		Sets: []Set{{Name: "links", Type: "ifname", Elements: names}, {Name: "ports", Type: "ifname . inet_service", Elements: ports}},
		Chains: []Chain{{Name: "prerouting", Type: "filter", Hook: "prerouting", Priority: priorityRaw, Policy: "accept", Rules: []Rule{
			{"others", `iifname != @links accept`},
			{"connected", withoutSYN + ` accept`},
			{"route", `ip protocol tcp iifname . tcp dport @ports accept`},
			{"arp", `ether type arp accept`},
			{"no-route", `counter drop`},
		}}},
	}
}

// IngressProxyTable drops all input to the proxy's namespace, except for its outgoing TCP
// connections.
func IngressProxyTable() Table {
	return Table{ID: TableID{"ip", IngressTableName}, Chains: []Chain{
		{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityFilter, Policy: "drop"},
		{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "drop", Rules: []Rule{
			{"connected", withoutSYN + ` accept`},
			{Refused, withoutACK + ` counter drop`},
			{"accepted", `ip protocol tcp accept`},
		}},
	}}
}

// servedRules open the ingress's ports in the namespace of an isolated node.
func servedRules() (rules []Rule) {
	for _, port := range IngressPorts() {
		rules = append(rules, Rule{"ingress", fmt.Sprintf(`iifname "%s" tcp dport %d accept`, Underlay, port)})
	}
	return rules
}

// IngressAddresses are the addresses of the ingress that tenants may reach. They are IPv4 only,
// because the proxy could not recognize a CNCI's IPv6 address as internal.
func (c CNCI) IngressAddresses() []netip.Addr {
	return slices.DeleteFunc(slices.Clone(c.Ingress), func(a netip.Addr) bool {
		return !a.Is4() || !a.IsGlobalUnicast() || slices.Contains(metadata, a)
	})
}

// ingressRules let the subnet reach the ingress, although its addresses are blocked.
func (c CNCI) ingressRules() (rules []Rule) {
	for _, address := range c.IngressAddresses() {
		for _, port := range IngressPorts() {
			rules = append(rules, Rule{"ingress", fmt.Sprintf(`iifname "%s" oifname "%s" ip saddr %s ip daddr %s tcp dport %d accept`,
				SubnetLink, Underlay, c.Subnet.Prefix, address, port)})
		}
	}
	return rules
}
