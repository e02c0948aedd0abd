package cluster

import (
	"cmp"
	"fmt"
	"slices"
)

// Protocol is the protocol of a published port.
type Protocol string

// Protocols of published ports.
const (
	TCP Protocol = "tcp" // the default
	UDP Protocol = "udp"
)

// PortAddress says at which address a published port is reached.
type PortAddress string

// Addresses of published ports.
const (
	// the underlay address of the subnet's CNCI; the default
	AtCNCI       PortAddress = "cnci"
	AtExternalIP PortAddress = "external-ip" // each external IP of the instance
	AtIngress    PortAddress = "ingress"     // every ingress node; for services, with shared egress
)

// PortSpec publishes a port of each instance of a workload, so that it is reached from outside the
// tenant's network.
type PortSpec struct {
	Port     int         `json:"port"` // that the instance listens on
	Protocol Protocol    `json:"protocol,omitempty"`
	Address  PortAddress `json:"address,omitempty"`
	// port of that address. At the CNCI, zero chooses one for each instance. Elsewhere the
	// default is Port.
	Published int `json:"published,omitempty"`

	// Last makes it a range that begins with Port. Published and the numbers after it lead to the
	// range. Zero is a single port.
	Last int `json:"last,omitempty"`
}

// MachinePort is a port of a machine's own addresses.
type MachinePort struct {
	Number uint16 `json:"number"`
	UDP    bool   `json:"udp,omitempty"` // otherwise TCP
}

func (p MachinePort) String() string {
	if p.UDP {
		return fmt.Sprintf("%d/%s", p.Number, UDP)
	}
	return fmt.Sprintf("%d/%s", p.Number, TCP)
}

// Bounds of published ports.
const (
	MaxPorts          = 8     // of a workload, without those that it names at the CNCI
	MaxChosenPorts    = 4     // of these, the ones with a chosen number
	MaxNamedPorts     = 256   // of a workload, named at the CNCI or the ingress
	MaxIngressPorts   = 1024  // of a tenant; each takes a socket on every ingress node
	MaxIngressSubnets = 16    // of a tenant, with such ports; each takes a namespace there
	FirstChosenPort   = 16000 // chosen ports and those of SSH servers are never lower
	maxPort           = 1<<16 - 1
	dhcpClientPort    = 68 // of UDP; the CNCI's own DHCP client uses it
)

// portsWithDefaults copies the list, because it belongs to the caller.
func portsWithDefaults(ports []PortSpec) []PortSpec {
	ports = slices.Clone(ports)
	for i := range ports {
		p := &ports[i]
		p.Protocol, p.Address = cmp.Or(p.Protocol, TCP), cmp.Or(p.Address, AtCNCI)
		if p.Address == AtExternalIP || p.OnIngress() || p.Last != 0 {
			p.Published = cmp.Or(p.Published, p.Port)
		}
	}
	return ports
}

// Chosen says whether a number at the CNCI is chosen for each instance.
func (p PortSpec) Chosen() bool { return p.Address == AtCNCI && p.Published == 0 }

// Named says whether the workload names a number at the CNCI or the ingress. It then leads to one
// instance or service of the subnet.
func (p PortSpec) Named() bool { return (p.Address == AtCNCI || p.OnIngress()) && p.Published != 0 }

// OnIngress reports whether the port is published on every ingress node.
func (p PortSpec) OnIngress() bool { return p.Address == AtIngress }

// Count is how many ports the spec publishes.
func (p PortSpec) Count() int { return max(1, p.Last-p.Port+1) }

// Meets says whether two specs publish the same port of the same address. A CNCI may share the
// address of an ingress node.
func (p PortSpec) Meets(o PortSpec) bool {
	return p.Protocol == o.Protocol && (p.Address == o.Address || p.Named() && o.Named()) && p.Published != 0 && o.Published != 0 &&
		p.Published < o.Published+o.Count() && o.Published < p.Published+p.Count()
}

// wayOut advises users who want more ports than a workload can publish.
const wayOut = "an external IP forwards all ports of its instance (`ciao attach external-ip`)"

func (s WorkloadSpec) validatePorts(problems *Problems) {
	if len(s.Ports) > MaxPorts+MaxNamedPorts { // comparing them all would take quadratic time
		problems.Add("ports", "must be at most %d; %s", MaxPorts+MaxNamedPorts, wayOut)
		return
	}
	chosen, named, others := 0, 0, 0
	for i, p := range s.Ports {
		at := fmt.Sprintf("ports[%d].", i)
		p.validate(at, problems)
		problems.AddIf(slices.ContainsFunc(s.Ports[:i], p.collides), at+"published", "this port is already published above; remove one of the two")
		switch {
		case p.Named():
			named += p.Count()
			continue
		case p.Chosen():
			chosen++
		}
		others++
	}
	switch {
	case chosen > MaxChosenPorts:
		problems.Add("ports", "at most %d on the CNCI may omit published; give the others a number, or remove them: %s", MaxChosenPorts, wayOut)
	case others > MaxPorts:
		problems.Add("ports", "must be at most %d, not counting fixed ports on the CNCI; %s", MaxPorts, wayOut)
	case named > MaxNamedPorts:
		problems.Add("ports", "must be at most %d on the CNCI, and there are %d; %s", MaxNamedPorts, named, wayOut)
	}
}

// collides says whether two specs publish the same number, or publish the same port twice without
// need.
func (p PortSpec) collides(o PortSpec) bool {
	return p.Meets(o) || p.Protocol == o.Protocol && p.Address == o.Address && p.Published == 0 && o.Published == 0 && p.Port == o.Port
}

func (p PortSpec) validate(at string, problems *Problems) {
	problems.AddIf(p.Port < 1 || p.Port > maxPort, at+"port", "must be from 1 to %d: the port that the instance listens on", maxPort)
	if p.Last != 0 && (p.Last < p.Port || p.Last > maxPort) {
		problems.Add(at+"last", "must be from port to %d: the last port of a range", maxPort)
		return
	}
	problems.AddIf(p.Protocol != TCP && p.Protocol != UDP, at+"protocol", "%q is not a supported protocol; use tcp or udp", p.Protocol)
	last := p.Published + p.Count() - 1
	switch {
	case p.Last != 0 && p.Address == AtExternalIP:
		problems.Add(at+"port", "ranges are for the CNCI; %s", wayOut)
	case p.Address != AtCNCI && p.Address != AtExternalIP && !p.OnIngress():
		problems.Add(at+"address", "%q cannot publish ports; use cnci or external-ip, or ingress for a service", p.Address)
	case p.Address != AtCNCI && (p.Published < 0 || p.Published > maxPort || last > maxPort):
		problems.Add(at+"published", "must be from 1 to %d", maxPort)
	case p.Address == AtCNCI && (p.Published < 0 || p.Published > maxPort || last > maxPort):
		problems.Add(at+"published", "must be from 1 to %d on the CNCI; without it a number is chosen for each instance", maxPort)
	}
	problems.AddIf(p.Named() && p.Protocol == UDP && p.Published <= dhcpClientPort && dhcpClientPort <= last,
		at+"published", "%d/%s is reserved for the CNCI; choose another", dhcpClientPort, p.Protocol)
}
