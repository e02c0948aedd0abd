package reconciler

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// company is the group of an instance, and what the instance waits for because of it.
type company struct {
	state.Company
	// why the instance must wait before it asks for a node, for the user; empty: it need not
	awaits  string
	leaving bool // it waits because the others must leave their node first
}

// companyOf looks up the group of an instance that wants a node.
func (r *Reconciler) companyOf(view store.Reader, i cluster.Instance) company {
	if i.State != cluster.Pending || i.Node != "" {
		return company{}
	}
	c, group := company{Company: state.CompanyOf(view, i)}, fmt.Sprintf("group %q", i.Spec.Requirements.Together)
	if c.Sharing != "" {
		group = "the group that shares its volumes"
	}
	switch {
	case c.Node == "" && c.Beside != "" && r.node(c.Beside).leaving():
		c.awaits, c.leaving = fmt.Sprintf("waits until the rest of %s has left node %s", group, c.Beside), true
	case c.Leader != nil:
		c.awaits = fmt.Sprintf("waits for a node that has room for all of %s", group)
		if c.Leader.Reason != "" {
			c.awaits += ": " + c.Leader.Reason
		}
	}
	return c
}

// wakeGroup decides again the instances that wait for a changed member of their group.
func (r *Reconciler) wakeGroup(before, i cluster.Instance) {
	group := i.Spec.Requirements.Together
	self := r.memories[i.ID]
	said := before.Reason != i.Reason && (self == nil || !self.awaits)
	if before.Node == i.Node && before.State == i.State && !said {
		return
	}
	view := r.store.Latest()
	index, key := state.ByGroup, state.TogetherKey(i.Tenant, group)
	if state.SharesVolumes(view, i.ID) {
		index, key = state.ByTenantState, i.Tenant+"/"+string(cluster.Pending)
	} else if group == "" {
		return
	}
	for other := range state.Instances.By(view, index, key) {
		if m := r.memories[other.ID]; m != nil && m.awaits && other.ID != i.ID {
			r.dirty[other.ID] = true
		}
	}
}
