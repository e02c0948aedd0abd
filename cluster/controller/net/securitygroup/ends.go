package securitygroup

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/natural"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// An end of a connection is an instance, or an outside address.
type end struct {
	name    string
	outside netip.Addr
	subnet  string
	groups  []string
	service string // id
}

// A party is what a user names as one side of a connection.
type party struct {
	ends     []end  // one for each set of groups that its instances have
	instance string // id, if it is one
	project  string // whose aliases it resolves
}

func partyOfInstance(r store.Reader, i cluster.Instance) party {
	p := party{ends: []end{endOf(i)}, instance: i.ID}
	if s := state.Services.Peek(r, i.Service); s != nil {
		p.project = s.Spec.Project
	}
	return p
}

func endOf(i cluster.Instance) end {
	return end{name: i.Name, subnet: i.Subnet, groups: i.Spec.SecurityGroups, service: i.Service}
}

// partyOfService returns several ends while the service's instances change groups. Without
// instances, it returns the end that the next instance would have.
func partyOfService(r store.Reader, s cluster.Service) party {
	p := party{project: s.Spec.Project}
	for i := range state.Instances.By(r, state.ByService, s.ID) {
		switch at := slices.IndexFunc(p.ends, func(e end) bool { return slices.Equal(e.groups, i.Spec.SecurityGroups) }); {
		case i.Desired == cluster.WantDeleted:
		case at < 0:
			p.ends = append(p.ends, endOf(i))
		case natural.Compare(i.Name, p.ends[at].name) < 0:
			p.ends[at].name = i.Name
		}
	}
	if p.ends == nil {
		p.ends = []end{{name: s.Name, subnet: s.Subnet, groups: s.Current.Spec.SecurityGroups, service: s.ID}}
	}
	sorting.Sort(p.ends, func(a, b end) int { return natural.Compare(a.name, b.name) })
	return p
}

// findParty looks up an instance, a service, an alias of a project, or an address.
func findParty(r store.Reader, tenant, ref, project string) (party, error) {
	if address, err := netip.ParseAddr(ref); err == nil {
		return partyAt(r, tenant, address.Unmap().WithZone(""))
	}
	for s := range state.Services.By(r, state.ByTenant, tenant) {
		if project != "" && s.Spec.Project == project && slices.Contains(s.Spec.Aliases, ref) {
			return partyOfService(r, s), nil
		}
	}
	if i, err := state.Instances.Find(r, tenant, ref); !errors.Is(err, cluster.ErrNotFound) {
		return partyOfInstance(r, i), err
	}
	if s, err := state.Services.Find(r, tenant, ref); !errors.Is(err, cluster.ErrNotFound) {
		return partyOfService(r, s), err
	}
	return party{}, fmt.Errorf("%w: no instance or service is named %.70q; for a host outside, give its IP address", cluster.ErrNotFound, ref)
}

func partyAt(r store.Reader, tenant string, address netip.Addr) (party, error) {
	for s := range state.Services.By(r, state.ByTenant, tenant) {
		if s.Address == address {
			return partyOfService(r, s), nil
		}
	}
	for i := range state.Instances.List(r, tenant) {
		if slices.Contains(i.Addresses, address) {
			return partyOfInstance(r, i), nil
		}
	}
	for subnet := range state.Subnets.By(r, state.ByTenant, tenant) {
		if subnet.Prefix.Contains(address) || subnet.Prefix6.Contains(address) {
			return party{}, fmt.Errorf("%w: %s is in the tenant's subnet %s, but no instance or service has it; give a name", cluster.ErrNotFound, address, subnet.Prefix)
		}
	}
	return party{ends: []end{{name: address.String(), outside: address}}}, nil
}

// closedMachine reports whether a destination is a node that instances certainly cannot reach. That
// excludes the ingress's ports, and addresses at which a CNCI publishes ports.
func closedMachine(r store.Reader, address netip.Addr, protocol cluster.Protocol, port uint16) bool {
	ingress, _ := state.Ingress.Get(r, state.IngressKey)
	web := address.Is4() && protocol == cluster.TCP && (port == 80 || port == 443)
	found := false
	for node := range state.Nodes.All(r) {
		if slices.Contains(node.Addresses, address) || slices.Contains(node.Underlay, address) {
			if web && (slices.Contains(ingress.Nodes, node.ID) || ingress.Enabled() && address == ingress.Address) {
				return false
			}
			found = true
		}
	}
	if !found {
		return false
	}
	for subnet := range state.Subnets.All(r) {
		if cnci := state.Instances.Peek(r, subnet.CNCI); cnci != nil && cnci.Underlay == address {
			return false
		}
	}
	return true
}

// forwarded returns the party and port that a CNCI forwards a connection to, if the destination is
// one of the tenant's external IPs or published ports.
func forwarded(r store.Reader, tenant string, address netip.Addr, protocol cluster.Protocol, port uint16) (_ party, inside uint16, found bool) {
	translate := func(ports []payload.EndpointPort, external bool) (uint16, bool) {
		for _, p := range ports {
			if protocol != cluster.ICMP && p.Published == port && p.UDP == (protocol == cluster.UDP) && p.External == external {
				return p.Port, true
			}
		}
		return port, external // an external IP forwards all other ports unchanged
	}
	for s := range state.Services.By(r, state.ByTenant, tenant) {
		open, _ := state.LocateIngressPorts(r, s)
		for _, p := range open {
			if p.Address == address && protocol != cluster.ICMP && p.Published == port && p.UDP == (protocol == cluster.UDP) {
				return partyOfService(r, s), p.Port, true
			}
		}
	}
	ip, _ := state.ExternalIPs.Find(r, tenant, address.String())
	subnets := map[string]netip.Prefix{} // whose CNCI has the address
	for subnet := range state.Subnets.By(r, state.ByTenant, tenant) {
		if cnci := state.Instances.Peek(r, subnet.CNCI); subnet.ID == ip.Subnet || cnci != nil && cnci.Underlay == address {
			subnets[subnet.ID] = subnet.Prefix
		}
	}
	if len(subnets) == 0 {
		return party{}, port, false
	}
	external := ip.Address.IsValid()
	for s := range state.Services.By(r, state.ByTenant, tenant) {
		if subnets[s.Subnet].IsValid() && (!external || ip.Service == s.ID) {
			if inside, ok := translate(state.ServicePorts(s), external); ok {
				return partyOfService(r, s), inside, true
			}
		}
	}
	for i := range state.Instances.List(r, tenant) {
		if prefix := subnets[i.Subnet]; prefix.IsValid() && (!external || ip.Instance == i.ID) {
			login := payload.EndpointPort{Published: state.LoginPort(i, prefix), Port: sshPort}
			if inside, ok := translate(append(state.EndpointPorts(i, prefix), login), external); ok {
				return partyOfInstance(r, i), inside, true
			}
		}
	}
	return party{}, port, false
}
