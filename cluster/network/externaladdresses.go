package network

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// side is what a CNCI translates for one address family.
type side struct {
	family   string       // as nft writes it
	prefix   netip.Prefix // of the subnet; invalid if it does not have the family
	mappings []Mapping    // in order
	lent     []netip.Prefix
}

// side4 and side6 are the wanted translations of each family.
func (c CNCI) side4() side { return c.side("ip", c.Subnet.Prefix, netip.Addr.Is4) }
func (c CNCI) side6() side { return c.side("ip6", c.Subnet.Prefix6, netip.Addr.Is6) }

func (c CNCI) side(family string, prefix netip.Prefix, is func(netip.Addr) bool) side {
	s := side{family: family, prefix: prefix}
	for _, m := range sortedMappings(c.Mappings) {
		if is(m.External) {
			s.mappings = append(s.mappings, m)
		}
	}
	for _, lent := range slices.SortedFunc(slices.Values(c.Lent), netip.Prefix.Compare) {
		if is(lent.Addr()) {
			s.lent = append(s.lent, lent.Masked())
		}
	}
	s.lent = slices.Compact(s.lent)
	return s
}

// of is a host's address in the family; invalid if it has none.
func (s side) of(host Endpoint) netip.Addr {
	at := slices.IndexFunc(host.Addresses, s.prefix.Contains)
	if at < 0 {
		return netip.Addr{}
	}
	return host.Addresses[at]
}

// checkMappings checks that each external address is mapped once, to an address of the subnet and
// of the same family.
func checkMappings(problems *cluster.Problems, wanted CNCI) {
	external := map[netip.Addr]bool{}
	for i, m := range wanted.Mappings {
		path := fmt.Sprintf("mappings[%d]", i)
		switch {
		case !m.External.IsValid() || m.External.Is4In6() || m.External.Zone() != "":
			problems.Add(path+".external", "must be an IPv4 or an IPv6 address")
		case external[m.External]:
			problems.Add(path+".external", "%s is mapped twice", m.External)
		}
		external[m.External] = true
		if !wanted.Subnet.hosts(m.Internal) || m.Internal.Is4() != m.External.Is4() {
			problems.Add(path+".internal", "%s is not an address of a host in the subnet, or not in the family of %s", m.Internal, m.External)
		}
	}
	for i, prefix := range wanted.Lent {
		if !prefix.IsValid() || prefix.Addr().Is4In6() {
			problems.Add(fmt.Sprintf("lent[%d]", i), "must be a prefix")
		}
	}
}

func sortedMappings(mappings []Mapping) []Mapping {
	return sorting.Sorted(slices.Values(mappings), func(a, b Mapping) int {
		return cmp.Or(a.External.Compare(b.External), a.Internal.Compare(b.Internal))
	})
}

// sshPort is where SSH servers listen (RFC 4253, section 4.1).
const sshPort = 22

// ownAddresses are where the CNCI's ports are published: its address on the underlay, and that of
// its machine if it shares that. The subnet's packets to the machine's address are translated
// inside the CNCI, so that the machine itself stays closed to the tenant.
func (c CNCI) ownAddresses(underlay netip.Addr) []netip.Addr {
	if c.Public.IsValid() {
		return []netip.Addr{underlay, c.Public}
	}
	return []netip.Addr{underlay}
}

// loginRules translate a host's login port to its SSH server.
func loginRules(hosts []Endpoint, own []netip.Addr) (rules []Rule) {
	for _, host := range hosts {
		at := slices.IndexFunc(host.Addresses, netip.Addr.Is4)
		if host.LoginPort == 0 || at < 0 {
			continue
		}
		login := EndpointPort{Published: host.LoginPort, Port: sshPort}
		for _, address := range own {
			rules = append(rules, Rule{"login", fmt.Sprintf("ip daddr %s %s", address, login.leadsTo(host.Addresses[at]))})
		}
	}
	return rules
}

// portRules translate published ports to their hosts, for the underlay and for the subnet itself.
// own are the CNCI's addresses in the family.
func portRules(hosts []Endpoint, s side, own []netip.Addr) (rules []Rule) {
	external := map[netip.Addr][]netip.Addr{}
	for _, m := range s.mappings {
		external[m.Internal] = append(external[m.Internal], m.External)
	}
	for _, host := range hosts {
		to := s.of(host)
		if !to.IsValid() {
			continue
		}
		for _, port := range host.Ports {
			addresses := own
			if port.External {
				addresses = external[to]
			}
			for _, address := range addresses {
				rules = append(rules, Rule{"port", fmt.Sprintf("%s daddr %s %s", s.family, address, port.leadsTo(to))})
			}
		}
	}
	return rules
}

// protocol is the protocol's name in nft and in messages.
func (p EndpointPort) protocol() string {
	if p.UDP {
		return "udp"
	}
	return "tcp"
}

func (p EndpointPort) match() string { return fmt.Sprintf("%s dport %d", p.protocol(), p.Published) }

func (p EndpointPort) leadsTo(host netip.Addr) string {
	return fmt.Sprintf("%s dnat to %s", p.match(), netip.AddrPortFrom(host, p.Port))
}

// checkPorts checks that each port of the CNCI's own address leads to one host.
func checkPorts(problems *cluster.Problems, hosts []Endpoint) {
	type number struct {
		udp       bool
		published uint16
	}
	taken := map[number]string{}
	for i, host := range hosts {
		for j, port := range host.Ports {
			path := fmt.Sprintf("hosts[%d].ports[%d]", i, j)
			if port.Published == 0 || port.Port == 0 {
				problems.Add(path, "must have a number from 1 on both sides")
			}
			own := number{port.UDP, port.Published}
			if other, is := taken[own]; is && !port.External {
				problems.Add(path, "%d/%s already leads to %s", port.Published, port.protocol(), other)
			}
			if !port.External {
				taken[own] = host.Name
			}
		}
	}
}

// destinationRules translate external addresses to their hosts, for packets from the underlay and
// from the subnet itself.
func destinationRules(s side) (rules []Rule) {
	for _, m := range s.mappings {
		rules = append(rules, Rule{"external", fmt.Sprintf("%s daddr %s dnat to %s", s.family, m.External, m.Internal)})
	}
	return rules
}

// sourceRules make hosts send with their external address. Packets from the subnet to one of its
// own external addresses get the gateway's address, so that the answer comes back this way.
func sourceRules(s side) (rules []Rule) {
	mapped := map[netip.Addr]bool{}
	for _, m := range s.mappings {
		if !mapped[m.Internal] {
			rules = append(rules, Rule{"external", fmt.Sprintf(`oifname "%s" %s saddr %s snat to %s`, Underlay, s.family, m.Internal, m.External)})
		}
		mapped[m.Internal] = true
	}
	return append(rules, Rule{"hairpin", fmt.Sprintf(`oifname "%s" %s saddr %s masquerade`, SubnetLink, s.family, s.prefix)})
}

// mappedRules accept packets that were sent to an external address, here or at another CNCI, and
// their answers.
func mappedRules(s side) []Rule {
	rules := []Rule{
		{"mapped", fmt.Sprintf(`iifname "%s" oifname "%s" ct status dnat accept`, Underlay, SubnetLink)},
		// the answers
		{"mapped", fmt.Sprintf(`iifname "%s" oifname "%s" ct status dnat accept`, SubnetLink, Underlay)},
		{"hairpin", fmt.Sprintf(`iifname "%s" oifname "%s" ct status dnat accept`, SubnetLink, SubnetLink)},
	}
	for _, prefix := range s.lent {
		rules = append(rules, Rule{"lent", fmt.Sprintf(`iifname "%s" oifname "%s" %s saddr %s %s daddr %s accept`,
			SubnetLink, Underlay, s.family, s.prefix, s.family, prefix)})
	}
	return rules
}
