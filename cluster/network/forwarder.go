package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// A forwarder is a namespace on an ingress node that routes published ports from the machine to one
// subnet's CNCI (ADR 107). It keeps the source address, and translates the destination to the
// address of the node's ingress link, which tells the CNCI where to send the replies.

// ForwarderPort is the port of the link's forwarder. Its Instance is the forwarder's id.
func (l IngressLink) ForwarderPort() Port {
	return Port{Instance: l.Subnet + "/" + l.Address.String(), Subnet: l.Subnet, Kind: Forwarder, Ingress: true, MAC: cluster.ForwarderMAC(l.Address)}
}

// addForwarder names the port like a CNCI's, so that it may send with any address.
func (i *Image) addForwarder(site Site, port Port) {
	link := Link{Name: GatewayEnd(port.Instance), Kind: LinkVeth, Alias: Mark(site.Cluster, string(Forwarder), port.Instance),
		MTU: site.MTU - Overhead, Up: true, Master: BridgeName(port.Subnet)}
	link.Peer = Peer{Name: SubnetLink, MAC: port.MAC, Forwarder: port.Instance}
	i.Links[link.Name] = link
}

// ForwarderTable passes connections from the machine to the CNCI, and nothing else. It drops
// clients with an address of the subnet, which would pass for instances.
func (l IngressLink) ForwarderTable() Table {
	fromMachine := fmt.Sprintf(`iifname "%s" `, Underlay)
	return Table{ID: TableID{"ip", TableName}, Chains: []Chain{
		{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityFilter, Policy: "drop", Rules: []Rule{
			{ForgedIP, fmt.Sprintf(`%sip saddr %s counter drop`, fromMachine, l.Prefix)},
			{"port", `ct status dnat accept`},
		}},
		{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "drop"},
		{Name: "translation", Type: "nat", Hook: "prerouting", Priority: priorityDestination, Policy: "accept", Rules: []Rule{
			{"port", fromMachine + "dnat to " + l.Address.String()},
		}},
	}}
}

// forwardedSet is the set of a CNCI's forwardedAddresses.
const forwardedSet = "forwarded"

// forwardedAddresses are the destinations at which a CNCI translates the ports of the ingress. They
// include the ingress's own addresses, so that the subnet reaches its services by their public
// names.
func (c CNCI) forwardedAddresses() []netip.Addr {
	if len(c.Forwarders) == 0 {
		return nil
	}
	return append(slices.DeleteFunc(c.IngressAddresses(), c.Subnet.Prefix.Contains), c.Forwarders...)
}

// ReplyMark is the packet mark, and the number of the routing table, of a CNCI's replies to a
// forwarder.
func (c CNCI) ReplyMark(forwarder netip.Addr) uint32 {
	const firstTable = 1 << 16                                // above those of the kernel
	host, _ := cluster.HostNumber(c.Subnet.Prefix, forwarder) // DesiredCNCIState has checked it
	return firstTable + host
}

// withForwarders makes a CNCI's table mark the replies to forwarded connections, including the
// CNCI's own refusals.
func (c CNCI) withForwarders(table Table) Table {
	if len(c.Forwarders) == 0 {
		return table
	}
	set := IngressAddressSet(c.forwardedAddresses())
	set.Name = forwardedSet
	rules := []Rule{{"reply", fmt.Sprintf(`ip daddr != %s meta mark set ct mark`, c.Subnet.Prefix)}}
	for _, link := range c.Forwarders {
		rules = append(rules, Rule{"forwarded", fmt.Sprintf(`ip daddr %s ip saddr != %s ct mark set %#x`, link, c.Subnet.Prefix, c.ReplyMark(link))})
	}
	table.Sets = append(table.Sets, set)
	table.Chains = append(table.Chains,
		Chain{Name: "replies", Type: "filter", Hook: "prerouting", Priority: priorityMangle, Policy: "accept", Rules: rules},
		Chain{Name: "own_replies", Type: "route", Hook: "output", Priority: priorityMangle, Policy: "accept", Rules: rules[:1]})
	return table.sorted()
}
