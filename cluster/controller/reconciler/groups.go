package reconciler

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// company is the group of an instance, and what the instance waits for because of it.
type company struct {
	state.Company
	// why the instance must wait before it asks for a node, for the user; empty: it need not
	awaits  string
	leaving bool // it waits because the others must leave their node first
	early   bool // it waits because more members may be about to be created
}

// companyOf looks up the group of an instance that wants a node.
func (r *Reconciler) companyOf(view store.Reader, i cluster.Instance) company {
	if i.State != cluster.Pending || i.Node != "" {
		return company{}
	}
	c := company{Company: state.CompanyOf(view, i)}
	if c.Beside == "" && c.Leader == nil {
		c.early = awaitsService(view, i, time.Now())
		return c
	}
	group := fmt.Sprintf("group %q", i.Spec.Requirements.Together)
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
	_, awaits := r.awaiting[i.ID]
	said := before.Reason != i.Reason && !awaits
	if len(r.awaiting) == 0 || before.Node == i.Node && before.State == i.State && !said {
		return
	}
	group, shares := i.Spec.Requirements.Together, state.SharesVolumes(r.store.Latest(), i.ID)
	if group == "" && !shares {
		return
	}
	for id, other := range r.awaiting {
		if id != i.ID && other.tenant == i.Tenant && (shares || other.name == group) {
			r.wake(id)
		}
	}
}

// groupName is a tenant's requirements.together.
type groupName struct{ tenant, name string }
