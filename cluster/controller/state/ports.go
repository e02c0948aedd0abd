package state

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ipam"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/store"
)

// firstLoginPort is the login port of host number 0 of a subnet.
const firstLoginPort = 33000

// LoginPort is the port of the CNCI that leads to the SSH server of a VM; 0 for other kinds. Unless
// numbers were drawn for the instance, it is for an
// address a.b.c.d it is 33000+256*c+d if that is a valid port for all of the subnet, and otherwise
// 33000 plus the host number. Both are unique in a subnet, and follow from the address alone.
func LoginPort(i cluster.Instance, prefix netip.Prefix) uint16 {
	host, ok := cluster.HostNumber(prefix, IPv4Of(i.Addresses))
	if i.Kind != cluster.KindVM || !ok {
		return 0
	}
	if i.FirstPort != 0 {
		return i.FirstPort + cluster.MaxChosenPorts
	}
	base := prefix.Masked().Addr().As4()
	offset := uint32(base[2])<<8 | uint32(base[3])
	if firstLoginPort+offset+uint32(ipam.Capacity(prefix))+ipam.Gateway > 1<<16-1 {
		offset = 0
	}
	return uint16(firstLoginPort + offset + host)
}

// Published ports need no rows of their own. A port that is chosen for an instance follows from its
// address, as its login port does. A port that a workload names belongs to one instance of a
// subnet: ClaimPorts refuses a second one.

// chosenPort is the port of the CNCI for port n of those that a workload leaves to the cluster.
func chosenPort(host uint32, n int) uint16 {
	return uint16(cluster.FirstChosenPort + host*cluster.MaxChosenPorts + uint32(n))
}

// EndpointPorts are the ports that lead to an instance. While an instance is being replaced, a port
// that the workload names leads to the one that counts.
func EndpointPorts(i cluster.Instance, prefix netip.Prefix) (ports []payload.EndpointPort) {
	host, ok := cluster.HostNumber(prefix, IPv4Of(i.Addresses))
	if !ok {
		return nil
	}
	chosen := 0
	for _, p := range i.Spec.Ports {
		port := payload.EndpointPort{Published: uint16(p.Published), Port: uint16(p.Port), UDP: p.Protocol == cluster.UDP, External: p.Address == cluster.AtExternalIP}
		switch {
		case p.Chosen():
			port.Published = chosenPort(host, chosen)
			if i.FirstPort != 0 {
				port.Published = i.FirstPort + uint16(chosen)
			}
			chosen++
		case p.Named() && (i.Retired || i.Replaces != ""):
			continue
		}
		for range p.Count() {
			ports = append(ports, port)
			port.Published++
			port.Port++
		}
	}
	return ports
}

// ClaimPorts refuses instances whose workload names ports that others of the same subnet have, or
// of the whole cluster if CNCIs publish on their machines' addresses. The same transaction must
// write the usage row of the tenant.
func ClaimPorts(tx store.Tx, spec cluster.WorkloadSpec, tenant string, segments []cluster.BatchSegment, onMachines bool) error {
	named := slices.DeleteFunc(slices.Clone(spec.Ports), func(p cluster.PortSpec) bool { return !p.Named() })
	if len(named) == 0 {
		return nil
	}
	if onMachines {
		if err := claimMachinePorts(tx, named, tenant); err != nil {
			return err
		}
	}
	count := 0
	for _, segment := range segments {
		count += segment.Range.Len()
		for other := range inSubnet(tx, tenant, segment.Subnet) {
			if p, taken := shared(named, other.Spec.Ports); taken {
				return fmt.Errorf("port %d/%s of the CNCI: %w: it is forwarded to instance %s; delete that first, or use a workload with another published port, or none",
					p.Published, p.Protocol, cluster.ErrConflict, other.Name)
			}
		}
	}
	if count > 1 {
		return fmt.Errorf("port %d/%s of the CNCI: %w: it can be forwarded to one instance only; create one, or remove published from the workload",
			named[0].Published, named[0].Protocol, cluster.ErrInvalid)
	}
	return nil
}

// shared is a port of the CNCI that both lists name.
func shared(named, others []cluster.PortSpec) (cluster.PortSpec, bool) {
	for _, p := range named {
		if slices.ContainsFunc(others, func(o cluster.PortSpec) bool {
			return o.Named() && o.Meets(p)
		}) {
			return p, true
		}
	}
	return cluster.PortSpec{}, false
}

// inSubnet yields the instances of a subnet that publish ports, also those that are still in
// batches.
func inSubnet(r store.Reader, tenant, subnet string) iter.Seq[cluster.Instance] {
	return func(yield func(cluster.Instance) bool) {
		for instance := range Instances.By(r, bySubnet, subnet) {
			if len(instance.Spec.Ports) > 0 && !yield(instance) {
				return
			}
		}
		for batch := range Batches.By(r, ByTenant, tenant) {
			if len(batch.Template.Spec.Ports) == 0 {
				continue
			}
			for instance := range batch.Instances(batch.Unfolded) {
				if instance.Subnet == subnet && !yield(instance) {
					return
				}
			}
		}
	}
}
