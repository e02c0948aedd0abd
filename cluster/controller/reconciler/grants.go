package reconciler

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// lackingGrant returns a grant that an instance or its group needs, and that the chosen node lacks.
// An older scheduler ignores grants, and they can change during a request.
func lackingGrant(view store.Reader, i cluster.Instance, node string) string {
	names := i.Spec.Grants()
	if state.HasGrants(view, i.Tenant) && state.CompanyOf(view, i).Beside == "" {
		names = state.GrantsOfGroup(view, i)
	}
	return state.LackingGrant(view, i.Tenant, names, node)
}

// groupPoll is how often an instance looks for the service that it awaits.
const groupPoll = 100 * time.Millisecond

// awaitsService reports whether a service is about to be created whose grants may decide the node
// of an instance's group.
func awaitsService(view store.Reader, i cluster.Instance, now time.Time) bool {
	if i.Service == "" || !state.HasGrants(view, i.Tenant) {
		return false
	}
	s := state.Services.Peek(view, i.Service)
	if s == nil || !now.Before(s.Awaits.Until) || !state.Grouped(view, i) {
		return false
	}
	_, exists := state.ServiceNamed(view, i.Tenant, s.Awaits.Service)
	return !exists
}

// observeGrants decides again about the instances that a grant may have kept on evacuated nodes.
func (r *Reconciler) observeGrants(batch store.Commit) {
	for range state.Grants.PeekChanges(batch) {
		view := r.store.Latest()
		for n := range state.EvacuatedNodes(view) {
			for i := range state.Instances.By(view, state.ByNode, n.ID) {
				r.wake(i.ID)
			}
		}
		return
	}
}
