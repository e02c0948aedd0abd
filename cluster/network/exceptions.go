package network

import (
	"fmt"
	"net/netip"
	"slices"
)

// Destination is a port of an IPv4 address.
type Destination struct {
	Address netip.Addr
	Port    MachinePort
}

// Exceptions let one tenant reach the listed published ports of other machines, although they are
// on blocked addresses. They apply only to a CNCI that shares its machine's address. A member of an
// edge sends them to the CNCI agents of its machine, as JSON on a Unix socket.
type Exceptions struct {
	Version      string // changes with the other fields
	Tenant       string // id
	Destinations []Destination
	// Siblings are the machine's own ports that lead to the tenant, each with the address of its
	// CNCI on the way out. The machine is closed to tenants, so CNCIs send these to each other.
	Siblings []Destination

	machine netip.Addr // whose ports the CNCI publishes
}

// MaxExceptions bounds Exceptions.Destinations.
const MaxExceptions = 1 << 16

// ExceptionsSocket is the name of the socket in the member's directory.
const ExceptionsSocket = "reach.sock"

// ExceptionsReport is what the agent of the tenant answers after each change.
type ExceptionsReport struct {
	Version string // of the Exceptions in force
	// Published are the machine's ports that really lead to the tenant, without those that a
	// program of the machine has.
	Published []MachinePort
	WayOut    netip.Addr // the CNCI's address in WayOutRange
}

// On returns the exceptions for a CNCI on a machine. They never open the machine itself, a
// cloud's metadata service, an address that is not routed, or what the operator has blocked.
func (e Exceptions) On(machine netip.Addr, wanted CNCI) *Exceptions {
	closed := slices.Clone(wanted.Blocked)
	for _, prefix := range neverRouted {
		closed = append(closed, netip.MustParsePrefix(prefix))
	}
	for _, address := range slices.Concat(wanted.Machines, metadata, []netip.Addr{machine}) {
		closed = append(closed, netip.PrefixFrom(address, address.BitLen()))
	}
	e.machine = machine
	e.Destinations = slices.DeleteFunc(slices.Clone(e.Destinations), func(d Destination) bool {
		return !d.Address.Is4() || slices.ContainsFunc(closed, func(p netip.Prefix) bool { return p.Contains(d.Address) })
	})
	e.Siblings = slices.DeleteFunc(slices.Clone(e.Siblings), func(d Destination) bool {
		// the range's first host is the machine
		return !WayOutRange.Contains(d.Address) || d.Address.Compare(WayOutRange.Addr().Next()) <= 0 || d.Port.Number == 0
	})
	return &e
}

func (e *Exceptions) active() bool { return e != nil && e.machine.IsValid() }

// sets hold the destinations, so that a change replaces no rule.
func (e *Exceptions) sets() (sets []Set) {
	if !e.active() {
		return nil
	}
	for _, protocol := range []string{"tcp", "udp"} {
		set := Set{Name: "open_" + protocol, Type: "ipv4_addr . inet_service", Elements: map[string]bool{}}
		for _, d := range e.Destinations {
			if d.Port.UDP == (protocol == "udp") {
				set.Elements[fmt.Sprintf("%s . %d", d.Address, d.Port.Number)] = true
			}
		}
		sets = append(sets, set)
	}
	return sets
}

// acceptRules pass packets to the destinations.
func (e *Exceptions) acceptRules(subnet netip.Prefix) (rules []Rule) {
	if !e.active() {
		return nil
	}
	for _, protocol := range []string{"tcp", "udp"} {
		rules = append(rules, Rule{"exception", fmt.Sprintf(`iifname "%s" oifname "%s" ip saddr %s ip daddr . %s dport @open_%[4]s accept`,
			SubnetLink, Underlay, subnet, protocol)})
	}
	return rules
}

// siblingRules translate the machine's ports to the other CNCIs that publish them.
func (e *Exceptions) siblingRules(own netip.Addr) (rules []Rule) {
	if !e.active() {
		return nil
	}
	for _, d := range e.Siblings {
		if d.Address != own {
			port := EndpointPort{Published: d.Port.Number, Port: d.Port.Number, UDP: d.Port.UDP}
			rules = append(rules, Rule{"sibling", fmt.Sprintf(`iifname "%s" ip daddr %s %s`, SubnetLink, e.machine, port.leadsTo(d.Address))})
		}
	}
	return rules
}
