package network

import (
	"fmt"
	"net/netip"
	"slices"
)

// transports are the protocols that a port may send over IPv6, in addition to TCP. IPv6 allows
// other headers before them. Such packets are dropped, because the receiver would find things that
// the rules did not check (RFC 6980, RFC 7113).
var transports = []string{"udp", "ipv6-icmp", "esp", "sctp"}

// ownIP6 matches frames that come from the port's own MAC and IPv6 address.
const ownIP6 = "iifname . ether saddr . ip6 saddr @addresses6"

// portRules6 say what a port may send over IPv6. Neighbour discovery (RFC 4861) is checked like
// ARP: a port may only advertise its own addresses, which are the 16 bytes after the message's
// first eight. Messages that only routers send are dropped.
func portRules6() []Rule {
	const target = "iifname . ether saddr . @th,64,128 @addresses6"
	rules := []Rule{
		{RouterIP6, `ether type ip6 icmpv6 type nd-router-advert counter drop`},
		{RouterIP6, `ether type ip6 icmpv6 type nd-redirect counter drop`},
		{DHCPServer6, `ether type ip6 udp sport 547 counter drop`},
		{"heard", guest + `ip6 nexthdr udp udp sport 546 udp dport 547 ` + ownIP6 + ` ` + note},
		{"neighbour", `ip6 nexthdr ipv6-icmp icmpv6 type nd-neighbor-advert ` + ownIP6 + ` ` + target + ` accept`},
		{ForgedNeighbour, `ether type ip6 icmpv6 type nd-neighbor-advert counter drop`},
		{"address-probe", `ip6 nexthdr ipv6-icmp ip6 saddr :: icmpv6 type nd-neighbor-solicit ` + target + ` accept`},
		{"router-solicit", `ip6 nexthdr ipv6-icmp ip6 saddr :: icmpv6 type nd-router-solicit accept`},
	}
	for _, transport := range transports {
		rules = append(rules, Rule{"own-ip6", `ip6 nexthdr ` + transport + ` ` + ownIP6 + ` accept`})
	}
	// Multicast listeners report themselves with a hop-by-hop option, even before they have an
	// address (RFC 3810, section 5.2.13).
	for _, report := range []string{"mld-listener-report", "mld-listener-done", "mld2-listener-report"} {
		rules = append(rules,
			Rule{"listener", `ip6 nexthdr hopopt ip6 saddr :: icmpv6 type ` + report + ` accept`},
			Rule{"listener", `ip6 nexthdr hopopt icmpv6 type ` + report + ` ` + ownIP6 + ` accept`})
	}
	// Only the first fragment of a datagram has the transport's header. Of ICMPv6, only echo
	// messages are that long.
	return append(rules,
		Rule{"fragment", `ip6 nexthdr ipv6-frag frag nexthdr udp ` + ownIP6 + ` accept`},
		Rule{"fragment", `ip6 nexthdr ipv6-frag frag nexthdr tcp ` + ownIP6 + ` accept`},
		Rule{"fragment", `ip6 nexthdr ipv6-frag frag nexthdr ipv6-icmp icmpv6 type echo-request ` + ownIP6 + ` accept`},
		Rule{"fragment", `ip6 nexthdr ipv6-frag frag nexthdr ipv6-icmp icmpv6 type echo-reply ` + ownIP6 + ` accept`},
		Rule{"fragment", `ip6 nexthdr ipv6-frag frag nexthdr ipv6-icmp frag frag-off != 0 ` + ownIP6 + ` accept`},
		Rule{ForgedIP6, `ether type ip6 iifname . ether saddr . ip6 saddr != @addresses6 counter drop`},
		Rule{HeadersIP6, `ether type ip6 counter drop`})
}

// neverRouted6 are IPv6 destinations that tenants' packets are never forwarded to: unspecified and
// loopback addresses, embedded IPv4 addresses, and translations to IPv4 (NAT64, 6to4), which could
// reach blocked IPv4 destinations; also discard, link-local, site-local and multicast addresses
// (RFC 6890, RFC 8215).
var neverRouted6 = []string{"::/8", "64:ff9b::/96", "64:ff9b:1::/48", "2002::/16", "100::/64", "fe80::/10", "fec0::/10", "ff00::/8"}

// gatewayTable6 has the filter and NAT rules of a CNCI for IPv6. If the underlay has no IPv6
// prefix, only external addresses are forwarded, because there is no way out and the underlay's own
// destinations are unknown.
func gatewayTable6(wanted CNCI, underlay []netip.Prefix) Table {
	table := Table{ID: TableID{"ip6", TableName}, Sets: []Set{machinesSet("ipv6_addr", wanted.Machines, netip.Addr.Is6)}, Chains: []Chain{
		{Name: "forward", Type: "filter", Hook: "forward", Priority: priorityFilter, Policy: "drop"},
		{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "drop", Rules: inputRules6(wanted)},
		{Name: "postrouting", Type: "nat", Hook: "postrouting", Priority: prioritySource, Policy: "accept"},
		{Name: "translation", Type: "nat", Hook: "prerouting", Priority: priorityDestination, Policy: "accept"},
	}}
	if !wanted.Subnet.Prefix6.IsValid() {
		return table
	}
	s := wanted.side6()
	forward, source := &table.Chains[0], &table.Chains[2]
	forward.Rules, source.Rules = mappedRules(s), sourceRules(s)
	table.Chains[3].Rules = append(portRules(wanted.Endpoints, s, nil), destinationRules(s)...)
	if len(underlay) > 0 {
		forward.Rules = append(forward.Rules, forwardRules6(wanted, underlay)...)
		source.Rules = append(source.Rules, Rule{"masquerade", fmt.Sprintf(`oifname "%s" ip6 saddr %s masquerade`, Underlay, wanted.Subnet.Prefix6)})
	}
	return table
}

func forwardRules6(wanted CNCI, underlay []netip.Prefix) []Rule {
	return append(blockedRules("ip6", neverRouted6, slices.Concat(underlay, wanted.Blocked)),
		Rule{"out", fmt.Sprintf(`iifname "%s" oifname "%s" ip6 saddr %s accept`, SubnetLink, Underlay, wanted.Subnet.Prefix6)},
		Rule{"back", fmt.Sprintf(`iifname "%s" oifname "%s" ct state established,related accept`, Underlay, SubnetLink)},
		Rule{Other, `counter drop`},
	)
}

// inputRules6 are what the CNCI itself answers: neighbours on both sides, the underlay's routers,
// and the subnet's services.
func inputRules6(wanted CNCI) []Rule {
	rules := []Rule{{"loopback", `iifname "lo" accept`}}
	accept := func(name, link, what string) {
		rules = append(rules, Rule{name, fmt.Sprintf(`iifname "%s" %s accept`, link, what)})
	}
	for _, link := range []string{SubnetLink, Underlay} {
		accept("neighbour", link, `icmpv6 type nd-neighbor-solicit`)
		accept("neighbour", link, `icmpv6 type nd-neighbor-advert`)
	}
	accept("router-solicit", SubnetLink, `icmpv6 type nd-router-solicit`)
	accept("router", Underlay, `icmpv6 type nd-router-advert`)
	if gateway := wanted.Subnet.Gateway6; gateway.IsValid() {
		accept("dhcp", SubnetLink, `udp sport 546 udp dport 547`)
		accept("dns", SubnetLink, fmt.Sprintf(`ip6 daddr %s udp dport 53`, gateway))
		accept("dns", SubnetLink, fmt.Sprintf(`ip6 daddr %s tcp dport 53`, gateway))
		accept("echo", SubnetLink, fmt.Sprintf(`ip6 daddr %s icmpv6 type echo-request`, gateway))
	}
	return append(rules,
		Rule{Refused, fmt.Sprintf(`iifname "%s" counter drop`, SubnetLink)},
		Rule{"back", `ct state established,related accept`},
		Rule{"echo", fmt.Sprintf(`iifname "%s" icmpv6 type echo-request accept`, Underlay)},
		Rule{Other, `counter drop`},
	)
}
