package state

import (
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
)

// firstLoginPort is the login port of host number 0 of a subnet.
const firstLoginPort = 33000

// LoginPort is the port of the CNCI that leads to a VM's SSH server, and 0 for other kinds. Unless
// the instance has a block of ports, it follows from the address: for a.b.c.d it is 33000+256*c+d
// if that is a valid port for the whole subnet, and otherwise 33000 plus the host number.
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

// Published ports need no rows of their own. An instance's automatic ports, the chosen ones and its
// login port, follow from its address or from its block. Whoever has a port first keeps it:
// ClaimPorts and ClaimServicePorts refuse a named port that is in use, and DrawPorts keeps
// automatic ports away from named ones.

// chosenPort is the port of the CNCI for port n of those that a workload leaves to the cluster.
func chosenPort(host uint32, n int) uint16 {
	return uint16(cluster.FirstChosenPort + host*cluster.MaxChosenPorts + uint32(n))
}

// EndpointPorts are the ports that lead to an instance. During a replacement, a named port leads to
// only one of the two. An instance of a service has only its chosen ports; see ServicePorts.
func EndpointPorts(i cluster.Instance, prefix netip.Prefix) (ports []payload.EndpointPort) {
	host, ok := cluster.HostNumber(prefix, IPv4Of(i.Addresses))
	if !ok {
		return nil
	}
	chosen := 0
	for _, p := range i.Spec.Ports {
		switch {
		case p.Chosen():
			p.Published = int(chosenPort(host, chosen))
			if i.FirstPort != 0 {
				p.Published = int(i.FirstPort) + chosen
			}
			chosen++
		case i.Service != "", p.Named() && (i.Retired || i.Replaces != ""):
			continue
		}
		ports = appendPorts(ports, p)
	}
	return ports
}

// automaticPorts are an instance's chosen ports and its login port, with their numbers.
func automaticPorts(i cluster.Instance, prefix netip.Prefix) (ports []cluster.PortSpec) {
	i.Spec.Ports = slices.DeleteFunc(slices.Clone(i.Spec.Ports), func(p cluster.PortSpec) bool { return !p.Chosen() })
	published := EndpointPorts(i, prefix)
	if login := LoginPort(i, prefix); login != 0 {
		published = append(published, payload.EndpointPort{Published: login})
	}
	for _, p := range published {
		port := cluster.PortSpec{Port: int(p.Port), Protocol: cluster.TCP, Address: cluster.AtCNCI, Published: int(p.Published)}
		if p.UDP {
			port.Protocol = cluster.UDP
		}
		ports = append(ports, port)
	}
	return ports
}

func needsAutomaticPorts(i cluster.Instance) bool {
	return i.Kind == cluster.KindVM || slices.ContainsFunc(i.Spec.Ports, cluster.PortSpec.Chosen)
}

// isHigh reports whether a named port can collide with automatic ones.
func isHigh(p cluster.PortSpec) bool { return p.Published+p.Count() > cluster.FirstChosenPort }

// ServicePorts are the ports that lead to a service's virtual address. A service that is being
// deleted has none, so that another can take them at once.
func ServicePorts(s cluster.Service) (ports []payload.EndpointPort) {
	for _, p := range s.Current.Spec.Ports {
		if !p.Chosen() && !s.Deleting {
			ports = appendPorts(ports, p)
		}
	}
	return ports
}

// appendPorts appends each port of a range.
func appendPorts(ports []payload.EndpointPort, p cluster.PortSpec) []payload.EndpointPort {
	for n := range p.Count() {
		ports = append(ports, payload.EndpointPort{
			Published: uint16(p.Published + n),
			Port:      uint16(p.Port + n),
			UDP:       p.Protocol == cluster.UDP,
			External:  p.Address == cluster.AtExternalIP || p.OnIngress(),
			Ingress:   p.OnIngress(),
		})
	}
	return ports
}

// ClaimPorts refuses new instances whose named ports are taken in their subnet, or in the cluster
// if CNCIs publish on their machines' addresses. The same transaction must write the tenant's usage
// row.
func ClaimPorts(tx store.Tx, template cluster.Instance, segments []cluster.BatchSegment, onMachines bool) error {
	claim := instancePorts(template)
	if slices.ContainsFunc(claim.ports, cluster.PortSpec.OnIngress) {
		return fmt.Errorf("%w: only a service can publish ports on the ingress nodes; run the workload as a service, or publish them at the CNCI", cluster.ErrInvalid)
	}
	count := 0
	for _, segment := range segments {
		count += segment.Range.Len()
		if err := claim.take(tx, segment.Subnet, onMachines); err != nil {
			return err
		}
	}
	if count > 1 && len(claim.ports) > 0 {
		return fmt.Errorf("port %d/%s of the CNCI: %w: it can be forwarded to one instance only; create one, use a service, or remove published from the workload",
			claim.ports[0].Published, claim.ports[0].Protocol, cluster.ErrInvalid)
	}
	return nil
}

// ClaimServicePorts refuses a service whose current revision names ports that others have, like
// ClaimPorts. Call it whenever the ports change, before or after the service is stored. The same
// transaction must write the tenant's usage row.
func ClaimServicePorts(tx store.Tx, service cluster.Service, onMachines bool) error {
	return cmp.Or(checkIngressShare(tx, service), servicePorts(service).take(tx, service.Subnet, onMachines))
}

// portOwner is an instance or a service with the ports that it has at the CNCI.
type portOwner struct {
	id, tenant string
	what       string // for messages: "service web"
	ports      []cluster.PortSpec
}

func instancePorts(i cluster.Instance) portOwner {
	if i.Service != "" || len(i.Spec.Ports) == 0 {
		return portOwner{}
	}
	return portOwner{tenant: i.Tenant, what: "instance " + i.Name, ports: namedPorts(i.Spec)}
}

func servicePorts(s cluster.Service) portOwner {
	if s.Deleting {
		return portOwner{}
	}
	return portOwner{id: s.ID, tenant: s.Tenant, what: "service " + s.Name, ports: namedPorts(s.Current.Spec)}
}

func namedPorts(spec cluster.WorkloadSpec) []cluster.PortSpec {
	return slices.DeleteFunc(slices.Clone(spec.Ports), func(p cluster.PortSpec) bool { return !p.Named() })
}

// take returns ErrConflict if another owner has one of the ports. It names only owners of the same
// tenant.
func (o portOwner) take(tx store.Tx, subnet string, onMachines bool) error {
	if len(o.ports) == 0 {
		return nil
	}
	where := "the CNCI"
	if onMachines {
		where, subnet = "the machines", ""
	}
	for other := range o.rivals(tx, subnet) {
		p, taken := o.shares(other)
		if !taken {
			continue
		}
		problem := "another tenant has it; publish another port, or leave the number out"
		if other.tenant == o.tenant {
			problem = "it is forwarded to " + other.what + "; delete that first, publish another port, or leave the number out"
		}
		return fmt.Errorf("port %d/%s of %s: %w: %s", p.Published, p.Protocol, where, cluster.ErrConflict, problem)
	}
	if !onMachines {
		return nil
	}
	if err := cmp.Or(o.checkIngressPorts(tx), o.checkNamedBlocks(tx)); err != nil {
		return err
	}
	return Claims.Put(tx, Claim{Key: namedPortsClaim, Owner: o.tenant})
}

// shares returns the first port that another owner has, too.
func (o portOwner) shares(other portOwner) (cluster.PortSpec, bool) {
	for _, p := range o.ports {
		if at := slices.IndexFunc(other.ports, p.Meets); at >= 0 && (o.id == "" || o.id != other.id) {
			p.Published = max(p.Published, other.ports[at].Published)
			return p, true
		}
	}
	return cluster.PortSpec{}, false
}

// rivals yields the services and instances that may have one of the owner's ports, including
// instances that are still in batches. They are those of a subnet, or of the cluster if subnet is
// empty.
func (o portOwner) rivals(r store.Reader, subnet string) iter.Seq[portOwner] {
	services, instances, batches := Services.All(r), Instances.All(r), Batches.All(r)
	if subnet != "" {
		services, instances, batches = ServicesUsing(r, subnet), Instances.By(r, bySubnet, subnet), Batches.By(r, ByTenant, o.tenant)
	}
	high, prefixes := slices.ContainsFunc(o.ports, isHigh), map[string]netip.Prefix{}
	if high {
		for s := range Subnets.All(r) {
			prefixes[s.ID] = s.Prefix
		}
	}
	held := func(i cluster.Instance) portOwner {
		owner := instancePorts(i)
		if !high || !needsAutomaticPorts(i) {
			return owner
		}
		if i.Service != "" && i.Service == o.id {
			i.Spec.Ports = nil // a service may name a number that was chosen for its instance
		}
		return portOwner{tenant: i.Tenant, what: "instance " + i.Name, ports: append(owner.ports, automaticPorts(i, prefixes[i.Subnet])...)}
	}
	return func(yield func(portOwner) bool) {
		for service := range services {
			if !yield(servicePorts(service)) {
				return
			}
		}
		for instance := range instances {
			if !yield(held(instance)) {
				return
			}
		}
		for batch := range batches {
			// On machines, instances get their automatic ports only when they are unfolded.
			ports := instancePorts
			if subnet != "" && high {
				ports = held
			} else if len(instancePorts(batch.Template).ports) == 0 {
				continue
			}
			for instance := range batch.Instances(batch.Unfolded) {
				if (subnet == "" || instance.Subnet == subnet) && !yield(ports(instance)) {
					return
				}
			}
		}
	}
}
