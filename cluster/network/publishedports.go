package network

import (
	"fmt"
	"net/netip"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
)

// MachinePort is a port of the machine's own addresses.
type MachinePort = cluster.MachinePort

// MachinePorts are the ports of its own address that a CNCI forwards to hosts and services.
func (c CNCI) MachinePorts() map[MachinePort]bool {
	ports := map[MachinePort]bool{}
	add := func(published []EndpointPort) {
		for _, port := range published {
			if !port.External {
				ports[MachinePort{Number: port.Published, UDP: port.UDP}] = true
			}
		}
	}
	for _, host := range c.Endpoints {
		if host.LoginPort != 0 {
			ports[MachinePort{Number: host.LoginPort}] = true
		}
		add(host.Ports)
	}
	for _, s := range c.Services {
		add(s.Ports)
	}
	return ports
}

// PublishedPorts is the table in a machine's namespace that leads ports of all its addresses, now
// and later ones, to a CNCI. Clients on the machine itself use the chain output.
func PublishedPorts(name string, ports map[MachinePort]bool, to netip.Addr) Table {
	tcp, udp := Set{Name: "tcp", Type: "inet_service", Elements: map[string]bool{}}, Set{Name: "udp", Type: "inet_service", Elements: map[string]bool{}}
	for port := range ports {
		set := tcp
		if port.UDP {
			set = udp
		}
		set.Elements[strconv.Itoa(int(port.Number))] = true
	}
	var rules []Rule
	for _, set := range []Set{tcp, udp} {
		rules = append(rules, Rule{"port", fmt.Sprintf("ip daddr != 127.0.0.0/8 fib daddr type local %s dport @%[1]s dnat to %s", set.Name, to)})
	}
	return Table{ID: TableID{"ip", name}, Sets: []Set{tcp, udp}, Chains: []Chain{
		{Name: "output", Type: "nat", Hook: "output", Priority: priorityDestination, Policy: "accept", Rules: rules},
		{Name: "prerouting", Type: "nat", Hook: "prerouting", Priority: priorityDestination, Policy: "accept", Rules: rules},
	}}
}
