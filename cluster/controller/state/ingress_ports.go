package state

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// IngressPortsOf returns the ports that a service publishes on the ingress nodes.
func IngressPortsOf(s *cluster.Service) (ports []payload.EndpointPort) {
	for _, p := range s.Current.Spec.Ports {
		if p.OnIngress() && !s.Deleting {
			ports = appendPorts(ports, p)
		}
	}
	return ports
}

// Ports that a tenant could otherwise take on every ingress node, while their daemons restart.
const (
	sshPort                   = 22
	firstOwnPort, lastOwnPort = 8888, 8897
)

// CheckIngressPorts refuses a service with ports on the ingress nodes if the cluster cannot publish
// them.
func (s Site) CheckIngressPorts(r store.Reader, service cluster.Service) error {
	if len(IngressPortsOf(&service)) == 0 {
		return nil
	}
	if !s.SharedPorts {
		return Conflictf("ports on the ingress nodes need `network.external: shared`; in this cluster, publish them at the CNCI, and attach an external IP for a stable address")
	}
	for _, p := range IngressPortsOf(&service) {
		if p.Published == sshPort && !p.UDP || firstOwnPort <= p.Published && p.Published <= lastOwnPort {
			return Conflictf("port %d of the ingress nodes is reserved, because SSH needs %d and ciao %d to %d; publish another port", p.Published, sshPort, firstOwnPort, lastOwnPort)
		}
	}
	settings, _ := Ingress.Get(r, IngressKey)
	problem := ingressPortsObstacle(r, settings, service)
	for _, node := range settings.Nodes {
		problem = cmp.Or(problem, cannotForward(r, node))
	}
	if problem != "" {
		return Conflictf("cannot publish ports on the ingress nodes: %s", problem)
	}
	return nil
}

// checkIngressShare bounds the sockets and namespaces that one tenant takes on each ingress node.
func checkIngressShare(r store.Reader, s cluster.Service) error {
	ports, subnets := len(IngressPortsOf(&s)), map[string]bool{s.Subnet: true}
	if ports == 0 {
		return nil
	}
	for other := range Services.By(r, ByTenant, s.Tenant) {
		if n := len(IngressPortsOf(&other)); n > 0 && other.ID != s.ID {
			ports, subnets[other.Subnet] = ports+n, true
		}
	}
	if ports > cluster.MaxIngressPorts || len(subnets) > cluster.MaxIngressSubnets {
		return Conflictf("a tenant can publish at most %d ports of %d subnets on the ingress nodes; publish fewer, or some at the CNCI",
			cluster.MaxIngressPorts, cluster.MaxIngressSubnets)
	}
	return nil
}

// ingressPortsObstacle says why no node can publish a service's ports, if that is so.
func ingressPortsObstacle(r store.Reader, settings cluster.Ingress, s cluster.Service) string {
	if !settings.Enabled() {
		return "the ingress is not enabled; ask the operator to run `ciao update ingress --node NODE`"
	}
	subnet, _ := Subnets.Get(r, s.Subnet)
	cnci, _ := ServingCNCI(r, subnet)
	return cannotForward(r, cnci.Node)
}

func cannotForward(r store.Reader, node string) string {
	if n := Nodes.Peek(r, node); n != nil && !slices.Contains(n.Features, cluster.FeatureIngressPorts) {
		return "the version of node " + NodeName(*n) + " cannot forward ports; ask the operator to upgrade it"
	}
	return ""
}

// IngressEndpoint is a port on one ingress node.
type IngressEndpoint struct {
	payload.EndpointPort
	Node    string // id
	Address netip.Addr
}

// LocateIngressPorts returns where clients reach a service's ports on the ingress: at the floating
// address, or else at each node. It omits those that do not work, and returns the first reason.
func LocateIngressPorts(r store.Reader, s cluster.Service) (open []IngressEndpoint, problem string) {
	ports := IngressPortsOf(&s)
	if len(ports) == 0 {
		return nil, ""
	}
	settings, _ := Ingress.Get(r, IngressKey)
	if problem = ingressPortsObstacle(r, settings, s); problem != "" {
		return nil, problem
	}
	for _, id := range settings.Nodes {
		node, _ := Nodes.Get(r, id)
		row, _ := IngressNodes.Get(r, id)
		address := cmp.Or(settings.Address, IPv4Of(node.Underlay))
		ofNode := cmp.Or(cannotForward(r, id), row.Subnets[s.Subnet], row.Unpublished[s.Subnet])
		if !row.Connected {
			ofNode = cmp.Or(row.Problem, ofNode)
		}
		for _, p := range ports {
			name := cluster.MachinePort{Number: p.Published, UDP: p.UDP}.String()
			switch why := cmp.Or(ofNode, row.Unpublished[name]); {
			case why != "":
				problem = cmp.Or(problem, "port "+name+" on node "+NodeName(node)+": "+why)
			case address.IsValid() && (!settings.Address.IsValid() || settings.Holder == id):
				open = append(open, IngressEndpoint{p, id, address})
			}
		}
	}
	sorting.SortStable(open, func(a, b IngressEndpoint) int { return a.Address.Compare(b.Address) })
	return open, problem
}
