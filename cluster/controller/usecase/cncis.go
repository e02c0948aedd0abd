package usecase

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CNCIs lists the CNCIs of a scope's subnets, stand-ins included, in order of ids.
func (c *Controller) CNCIs(ctx context.Context, scope string, p Page) ([]CNCI, string, error) {
	return listed(ctx, c, p, func(n CNCI) string { return n.ID }, func(r store.Reader) (list []CNCI) {
		for subnet := range scoped(r, state.Subnets, scope) {
			for i := range state.CNCIsOf(r, subnet.ID) {
				list = append(list, describeCNCI(r, i, subnet))
			}
		}
		return list
	})
}

// CNCI looks a CNCI up by id.
func (c *Controller) CNCI(ctx context.Context, scope, id string) (found CNCI, err error) {
	list, _, err := c.CNCIs(ctx, scope, Page{})
	if err != nil {
		return found, err
	}
	if i := slices.IndexFunc(list, func(n CNCI) bool { return n.ID == id }); i >= 0 {
		return list[i], nil
	}
	return found, state.NoSuch("CNCI", id)
}

// cnciOf is the CNCI that serves a subnet; false while it has none.
func cnciOf(r store.Reader, subnet cluster.Subnet) (CNCI, bool) {
	instance, ok := state.ServingCNCI(r, subnet)
	return CNCI{Instance: instance, Network: subnet}, ok
}

func describeCNCI(r store.Reader, i cluster.Instance, subnet cluster.Subnet) CNCI {
	serving, _ := state.ServingCNCI(r, subnet)
	return CNCI{Instance: i, Network: subnet, Standby: serving.ID != i.ID}
}

// Outage says why an instance's subnet has no gateway after the death of a node; empty if it has
// one.
func (c *Controller) Outage(i cluster.Instance) string {
	subnet, _ := state.Subnets.Get(c.store.Latest(), i.Subnet) // without a subnet there is no outage
	return subnet.Outage
}
