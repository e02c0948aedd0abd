package network

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Service is a DNS name and a virtual address whose connections the CNCI spreads over backends.
type Service struct {
	Name     string
	Address  netip.Addr   // IPv4, in the subnet
	Backends []netip.Addr // the instances that are ready
	// Unready are the running instances that are not ready. Without any backend, each reaches
	// itself at Address, because health checks often call their own service.
	Unready []netip.Addr
	// Single marks a service of one instance. An unready instance then reaches itself even beside a
	// backend, and without a backend the rest of the subnet reaches it, too.
	Single bool
	// Lenient extends that to published ports and external addresses.
	Lenient bool
	// Ports are published like those of an endpoint. A port that an endpoint or an earlier service
	// has stays theirs.
	Ports []EndpointPort
}

// backendsMap maps a service's slots to its backends. The slots of a service begin at its host
// number times maxBackends.
const (
	backendsMap = "backends"
	maxBackends = 1 << 12
)

func (c CNCI) firstSlot(s Service) int {
	host, _ := cluster.HostNumber(c.Subnet.Prefix, s.Address) // checkServices has checked it
	return int(host) * maxBackends
}

func (c CNCI) backendsSet() Set {
	set := Set{Name: backendsMap, Type: "mark : ipv4_addr", Elements: map[string]bool{}}
	for _, s := range c.Services {
		for n, backend := range s.Backends {
			set.Elements[fmt.Sprintf("%d : %s", c.firstSlot(s)+n, backend)] = true
		}
	}
	return set
}

// balance is the statement that sends a connection to a backend; port zero keeps the port. The
// choice is random, because a round-robin counter would restart whenever the rules change. Without
// a backend the connection goes to the gateway, where refusalRules end it.
func (c CNCI) balance(s Service, port uint16) string {
	switch fallback := s.fallback(); {
	case s.Lenient && fallback.IsValid() && port != 0:
		return "dnat to " + netip.AddrPortFrom(fallback, port).String()
	case s.Lenient && fallback.IsValid():
		return "dnat to " + fallback.String()
	case len(s.Backends) == 0:
		return "dnat to " + c.Subnet.Gateway.String()
	}
	statement := fmt.Sprintf("dnat to numgen random mod %d offset %d map @%s", len(s.Backends), c.firstSlot(s), backendsMap)
	if port != 0 {
		statement += fmt.Sprintf(" : %d", port)
	}
	return statement
}

// refusalRules come first in the input chain. Only balance translates to the CNCI itself.
func refusalRules() []Rule {
	return []Rule{
		{NoBackend, `ct status dnat ip protocol tcp counter reject with tcp reset`},
		{NoBackend, `ct status dnat counter reject`},
	}
}

// serviceRules translate the virtual addresses, published ports and external addresses of services.
// They must precede destinationRules. A virtual address is open only to the subnet.
func (c CNCI) serviceRules(own netip.Addr) (rules []Rule) {
	for _, s := range c.Services {
		inside := fmt.Sprintf(`ip daddr %s iifname "%s" `, s.Address, SubnetLink)
		for _, instance := range s.selfCallers() {
			rules = append(rules, Rule{"unready", fmt.Sprintf("%sip saddr %s dnat to %[2]s", inside, instance)})
		}
		if fallback := s.fallback(); fallback.IsValid() {
			rules = append(rules, Rule{"unready", inside + "dnat to " + fallback.String()})
		} else {
			rules = append(rules, Rule{"service", inside + c.balance(s, 0)})
		}
		externals := c.externalsOf(s)
		for _, port := range s.Ports {
			if port.Ingress && len(c.Forwarders) > 0 {
				rules = append(rules, Rule{"port", fmt.Sprintf(`%s iifname "%s" ip daddr @%s %s`, port.match(), SubnetLink, forwardedSet, c.balance(s, port.Port))})
				continue
			}
			for _, address := range c.addressesOf(port, own, externals) {
				rules = append(rules, Rule{"port", fmt.Sprintf("ip daddr %s %s %s", address, port.match(), c.balance(s, port.Port))})
			}
		}
		for _, address := range externals {
			rules = append(rules, Rule{"external", fmt.Sprintf("ip daddr %s %s", address, c.balance(s, 0))})
		}
	}
	return rules
}

// selfCallers are the instances that reach themselves at the virtual address.
func (s Service) selfCallers() []netip.Addr {
	if s.Single || len(s.Backends) == 0 {
		return s.Unready
	}
	return nil
}

// fallback is the unready instance that the subnet reaches at the virtual address, if any.
func (s Service) fallback() netip.Addr {
	if s.Single && len(s.Backends) == 0 && len(s.Unready) > 0 {
		return s.Unready[0]
	}
	return netip.Addr{}
}

func (c CNCI) externalsOf(s Service) (externals []netip.Addr) {
	for _, m := range c.Mappings {
		if m.Internal == s.Address {
			externals = append(externals, m.External)
		}
	}
	slices.SortFunc(externals, netip.Addr.Compare)
	return externals
}

// addressesOf are the addresses at which a port is published.
func (c CNCI) addressesOf(port EndpointPort, own netip.Addr, externals []netip.Addr) []netip.Addr {
	if port.Ingress {
		return c.forwardedAddresses()
	}
	if port.External {
		return externals
	}
	return c.ownAddresses(own)
}

// StaleFlows returns a test for tracked UDP flows: it is true if the flow was sent to a service,
// and leads to an instance that would not get it now. Such a flow must be forgotten, because it
// lasts as long as its client keeps sending. own is the CNCI's address on the underlay.
func (c CNCI) StaleFlows(own netip.Addr) func(client netip.Addr, to netip.AddrPort, backend netip.Addr) bool {
	services := map[netip.AddrPort]Service{} // port zero stands for all
	for _, s := range c.Services {
		services[netip.AddrPortFrom(s.Address, 0)] = s
		for _, address := range c.externalsOf(s) {
			services[netip.AddrPortFrom(address, 0)] = s
		}
		for _, port := range s.Ports {
			if port.UDP && (port.Ingress || !port.External) {
				for _, address := range c.addressesOf(port, own, nil) {
					services[netip.AddrPortFrom(address, port.Published)] = s
				}
			}
		}
	}
	return func(client netip.Addr, to netip.AddrPort, backend netip.Addr) bool {
		s, found := services[to]
		if !found {
			s, found = services[netip.AddrPortFrom(to.Addr(), 0)]
		}
		unready := to.Addr() == s.Address && (backend == s.fallback() || backend == client && slices.Contains(s.selfCallers(), client))
		unready = unready || s.Lenient && backend == s.fallback()
		return found && !unready && !slices.Contains(s.Backends, backend)
	}
}

// KeepsFlows reports whether all flows stay valid after a change of services. They do if the only
// change adds backends to services that already had some.
func KeepsFlows(before, now []Service) bool {
	return slices.EqualFunc(before, now, func(a, b Service) bool {
		kept := map[netip.Addr]bool{}
		for _, backend := range b.Backends {
			kept[backend] = true
		}
		// Unready instances of such a service get no flows.
		if len(a.Backends) > 0 && !a.Single && !slices.ContainsFunc(a.Backends, func(backend netip.Addr) bool { return !kept[backend] }) {
			a.Backends, a.Unready = b.Backends, b.Unready
		}
		return reflect.DeepEqual(a, b)
	})
}

// checkServices checks that connections stay in the subnet, and that names are fit for dnsmasq's
// files.
func checkServices(problems *cluster.Problems, wanted CNCI) {
	taken := map[netip.Addr]bool{}
	for i, s := range wanted.Services {
		path := fmt.Sprintf("services[%d]", i)
		problems.AddIf(!hostName.MatchString(s.Name), path+".name", "%q is not a host name (letters, digits and inner hyphens, at most 63)", s.Name)
		problems.AddIf(taken[s.Address], path+".address", "%s belongs to another service", s.Address)
		taken[s.Address] = true
		problems.AddIf(len(s.Backends) > maxBackends, path+".backends", "must be at most %d", maxBackends)
		for _, address := range slices.Concat([]netip.Addr{s.Address}, s.Backends, s.Unready) {
			problems.AddIf(!address.Is4() || !wanted.Subnet.hosts(address), path, "%s is not an IPv4 host address of %s", address, wanted.Subnet.ID)
		}
	}
}
