package lostnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// changeEgress renumbers the automatic ports of all instances for another egress mode. It returns
// what does not work in that mode.
func (l *loss) changeEgress(ctx context.Context, sharedPorts bool) (unreachable []string, err error) {
	err = l.inBatches(ctx, idsOf(state.Instances, state.Instances.All(l.db.Latest())), func(s *step, id string) error {
		i, err := state.Instances.Get(s.tx, id)
		if err != nil || i.IsCNCI() {
			return err
		}
		if !sharedPorts { // its block may overlap the ports that follow from addresses
			err, i.FirstPort = state.ReleasePorts(s.tx, i), 0
		}
		err = errors.Join(err, state.DrawPorts(s.tx, &i, sharedPorts))
		return errors.Join(err, state.Instances.Put(s.tx, i))
	})
	if err != nil || !sharedPorts {
		return nil, err
	}
	r := l.db.Latest()
	if n := state.ExternalIPs.Len(r); n > 0 {
		unreachable = append(unreachable, fmt.Sprintf("external IPs do not work with shared egress, and tenants have %d; publish ports instead", n))
	}
	return append(unreachable, portConflicts(r)...), nil
}

// portConflicts describes the services and instances that publish a port of the machines which
// another one, or the ingress, has too.
func portConflicts(r store.Reader) (conflicts []string) {
	owners := map[payload.Unpublished]string{}
	if ingress, _ := state.Ingress.Get(r, state.IngressKey); ingress.Enabled() {
		owners[payload.Unpublished{Port: cluster.IngressHTTPPort}], owners[payload.Unpublished{Port: cluster.IngressHTTPSPort}] = "the ingress", "the ingress"
	}
	claim := func(what, tenant string, ports []payload.EndpointPort) {
		owner, _ := state.Tenants.Get(r, tenant)
		what += " of tenant " + owner.Name
		var conflict string
		for _, p := range ports {
			switch port := (payload.Unpublished{Port: p.Published, UDP: p.UDP}); {
			case p.External && !p.Ingress:
			case owners[port] == "":
				owners[port] = what
			case conflict == "":
				conflict = fmt.Sprintf("%s and %s both publish port %d, which shared egress has only once; change or delete one of them", owners[port], what, p.Published)
				conflicts = append(conflicts, conflict)
			}
		}
	}
	for s := range state.Services.All(r) {
		claim("service "+s.Name, s.Tenant, state.ServicePorts(s))
	}
	for i := range state.Instances.All(r) {
		subnet, _ := state.Subnets.Get(r, i.Subnet)
		claim("instance "+i.Name, i.Tenant, state.EndpointPorts(i, subnet.Prefix))
	}
	return conflicts
}
