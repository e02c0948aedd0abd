package state

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// linksFor is the number of the ingress's links that a service needs in its subnet.
func linksFor(r store.Reader, s cluster.Service) int {
	if len(IngressPortsOf(&s)) == 0 && !slices.ContainsFunc(s.Spec.Routes, func(route cluster.Route) bool { return route.Redirect == "" }) {
		return 0
	}
	settings, _ := Ingress.Get(r, IngressKey)
	return len(settings.Nodes)
}

// CheckRoomForLinks returns ErrNoCapacity if the subnet of a stored service cannot hold the links
// that its routes need. The same transaction must write the tenant's usage row.
func CheckRoomForLinks(r store.Reader, s cluster.Service) error {
	subnet, err := Subnets.Get(r, s.Subnet)
	if err != nil || linksFor(r, s) <= len(subnet.Links) {
		return err
	}
	instances, links := owedAddresses(r, subnet, "")
	if free := max(0, FreeAddresses(subnet)-instances); free < links {
		return fmt.Errorf("%w: subnet %s has %d free addresses, and the ingress needs %d to reach it; lower the count, or delete other instances in that subnet",
			cluster.ErrNoCapacity, subnet.Prefix, free, links)
	}
	return nil
}

// ingressPorts are reserved on the machines while the ingress is enabled, because whoever answers
// there can get a certificate for any host that points to the cluster.
func ingressPorts() (reserved portOwner) {
	for _, port := range []int{cluster.IngressHTTPPort, cluster.IngressHTTPSPort} {
		reserved.ports = append(reserved.ports, cluster.PortSpec{Port: port, Published: port, Protocol: cluster.TCP, Address: cluster.AtCNCI})
	}
	return reserved
}

func (o portOwner) checkIngressPorts(tx store.Tx) error {
	p, wanted := ingressPorts().shares(o)
	if !wanted {
		return nil
	}
	if settings, _ := Ingress.Get(tx, IngressKey); !settings.Enabled() {
		return nil
	}
	return Conflictf("port %d/tcp of the machines is reserved for the ingress; give a service a route with `host: NAME`, or publish another port", p.Published)
}

// ClaimIngressPorts refuses to enable the ingress while a tenant publishes one of its ports on the
// machines. The error names the tenant, so it is for operators only.
func ClaimIngressPorts(tx store.Tx) error {
	_, _ = Claims.Get(tx, namedPortsClaim) // to conflict with a transaction that names a port
	reserved := ingressPorts()
	for other := range reserved.rivals(tx, "") {
		if p, taken := reserved.shares(other); taken {
			tenant, _ := Tenants.Get(tx, other.tenant)
			return Conflictf("%s of tenant %s publishes port %d/tcp of the machines, which the ingress needs; "+
				"first replace the port with a route (`host: NAME`), publish another one, or delete it",
				other.what, tenant.Name, p.Published)
		}
	}
	return nil
}
