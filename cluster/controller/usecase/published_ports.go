package usecase

import (
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// PublishedPort is where a port of an instance or a service is reached from outside its network.
type PublishedPort struct {
	At       netip.AddrPort
	Protocol cluster.Protocol
	Port     int // of the instance
	// PublicHost is a public address at which the port is open too, if At is private.
	PublicHost string
}

// PublishedPorts are where the ports of an instance are reached, as far as it has a CNCI or
// external IPs.
func (c *Controller) PublishedPorts(i cluster.Instance) []PublishedPort {
	if len(i.Spec.Ports) == 0 {
		return nil
	}
	r := c.store.Latest()
	subnet, err := state.Subnets.Get(r, i.Subnet)
	if err != nil {
		return nil // it has none yet
	}
	return c.locatePorts(r, subnet, state.EndpointPorts(i, subnet.Prefix), externalAddresses(r, i.ID))
}

// ServicePorts are where the ports of a service are reached, as far as it has a CNCI or external
// IPs.
func (c *Controller) ServicePorts(s cluster.Service) []PublishedPort {
	if len(s.Current.Spec.Ports) == 0 {
		return nil
	}
	r := c.store.Latest()
	subnet, err := state.Subnets.Get(r, s.Subnet)
	if err != nil {
		return nil // it has none yet
	}
	published := c.locatePorts(r, subnet, state.ServicePorts(s), serviceAddresses(r, s.ID))
	open, _ := state.LocateIngressPorts(r, s)
	for _, p := range open {
		published = append(published, c.publishedAt(r, p.Node, p.Address, p.EndpointPort))
	}
	return published
}

// ServiceAddresses are the external IPs that are attached to a service.
func (c *Controller) ServiceAddresses(id string) []netip.Addr {
	return serviceAddresses(c.store.Latest(), id)
}

func (c *Controller) locatePorts(r store.Reader, subnet cluster.Subnet, ports []payload.EndpointPort, external []netip.Addr) (published []PublishedPort) {
	cnci, _ := cnciOf(r, subnet)
	for _, port := range ports {
		at := []netip.Addr{cnci.Underlay}
		if port.External {
			at = external
		}
		for _, address := range at {
			if address.IsValid() && !port.Ingress {
				published = append(published, c.publishedAt(r, cnci.Node, address, port))
			}
		}
	}
	return published
}

// publishedAt describes a port at one address of a node. With shared egress it is open on all of
// the machine's IPv4 addresses, which surprises those whose cluster runs on a VPN.
func (c *Controller) publishedAt(r store.Reader, node string, address netip.Addr, port payload.EndpointPort) PublishedPort {
	p := PublishedPort{At: netip.AddrPortFrom(address, port.Published), Protocol: protocolOf(port), Port: int(port.Port)}
	if n := state.Nodes.Peek(r, node); n != nil && c.site.SharedPorts && !cluster.IsPublic(address) {
		if at := slices.IndexFunc(n.Addresses, func(a netip.Addr) bool { return a.Is4() && cluster.IsPublic(a) }); at >= 0 {
			p.PublicHost = n.Addresses[at].String()
		}
	}
	return p
}

func protocolOf(p payload.EndpointPort) cluster.Protocol {
	if p.UDP {
		return cluster.UDP
	}
	return cluster.TCP
}

// Login is where an instance's SSH server is reached from outside its network; invalid when it is
// not.
func (c *Controller) Login(i cluster.Instance) (endpoint netip.AddrPort) {
	if i.Kind != cluster.KindVM {
		return endpoint
	}
	r := c.store.Latest()
	subnet, err := state.Subnets.Get(r, i.Subnet)
	if err != nil {
		return // it has none yet
	}
	cnci, _ := cnciOf(r, subnet)
	if port := state.LoginPort(i, subnet.Prefix); cnci.Underlay.IsValid() && port != 0 {
		endpoint = netip.AddrPortFrom(cnci.Underlay, port)
	}
	return endpoint
}
