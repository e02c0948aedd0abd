package reconciler

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/payload"
)

// preplacement is a placement request for the next instances of a large batch, which are not stored
// yet. Storing them with their nodes saves one write each, and updates their subnet only once. An
// instance that gets no node this way is stored as pending, and placed like any other.
type preplacement struct {
	batch      string
	template   cluster.Instance
	end        int // number of the first instance that is not part of it
	asked      time.Time
	unanswered map[string]bool             // by instance
	decisions  map[string]payload.Decision // by instance
}

// preplace asks the scheduler for the nodes of a batch's next instances. It reports false if
// they must be stored first.
func (r *Reconciler) preplace(ctx context.Context, id string) bool {
	view := r.store.Latest()
	batch, err := state.Batches.Get(view, id)
	if err != nil || !r.linked || r.restored || batch.Count-batch.Unfolded <= smallBacklog || !independent(batch) {
		return false
	}
	var requests []payload.PlacementRequest
	unanswered, subnet := map[string]bool{}, ""
	for i := range batch.Instances(batch.Unfolded) {
		// Instances must not take the last room from their own CNCI.
		if n := r.networks[i.Subnet]; len(requests) == window || n == nil || n.cnci.Node == "" || subnet != "" && subnet != i.Subnet {
			break
		}
		requests = append(requests, state.PlacementRequest(view, i, state.Company{}))
		unanswered[i.ID], subnet = true, i.Subnet
	}
	if len(requests) == 0 {
		return false
	}
	r.intake.preplacement = &preplacement{
		batch:      id,
		template:   batch.Template,
		end:        batch.Unfolded + len(requests),
		asked:      time.Now(),
		unanswered: unanswered,
		decisions:  make(map[string]payload.Decision, len(requests)),
	}
	r.orderPlaces(requests)
	r.send(ctx)
	return true
}

// independent reports whether any node that the scheduler chooses suits an instance of the batch,
// whatever other rows of the store say.
func independent(batch cluster.Batch) bool {
	i := batch.Template
	return len(batch.Volumes) == 0 && len(i.Spec.Volumes) == 0 && i.Spec.Requirements.Together == "" && i.Spec.Requirements.Spread == "" &&
		i.State == cluster.Pending && i.Desired == cluster.WantActive
}

// answers reports whether a, which may be nil, was waiting for an answer about an instance.
func (a *preplacement) answers(instance string) bool {
	if a == nil || !a.unanswered[instance] {
		return false
	}
	delete(a.unanswered, instance)
	return true
}

// keepPreplaced keeps a decision if it answers the preplacement, and reports whether it does.
func (r *Reconciler) keepPreplaced(d payload.Decision) bool {
	a := r.intake.preplacement
	if !a.answers(d.Instance) {
		return false
	}
	if why, _ := tooOld(r.store.Latest(), a.template, d.Node); why == "" && d.Generation == a.template.Generation {
		a.decisions[d.Instance] = d
	}
	return true
}

// place assigns a new instance to the node that was chosen for it, if any.
func (a *preplacement) place(i *cluster.Instance) cluster.Event {
	d, decided := a.decisions[i.ID]
	if !decided {
		return cluster.Event{}
	}
	before := *i
	assign(i, d)
	return changeEvent(before, *i)
}
