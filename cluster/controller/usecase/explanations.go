package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/explain"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// maxExplained is how many workloads one request may ask about.
const maxExplained = 100

// ExplainInstance returns an instance and the scheduler's present view of it. It succeeds without
// the scheduler.
func (c *Controller) ExplainInstance(ctx context.Context, who explain.Caller, ref string) (explain.Instance, error) {
	instance, err := c.Instance(ctx, who.Scope, ref)
	if err != nil {
		return explain.Instance{}, err
	}
	r := c.store.Latest()
	found := c.scheduler.Instance(ctx, who, r, instance)
	if s, err := state.Services.Get(r, instance.Service); err == nil {
		found.Update = explain.UpdateOf(s, instance, service.Reversible(s))
	}
	return found, nil
}

// ExplainRequest asks about new instances of a stored workload, or of one that is not stored.
type ExplainRequest struct {
	Workload string // name or id; empty with New
	New      *WorkloadRequest
	Count    int // 0 is 1
}

// ExplainWorkloads says what would happen if the instances of all requests were created at once. It
// stores nothing.
func (c *Controller) ExplainWorkloads(ctx context.Context, who explain.Caller, requests []ExplainRequest) ([]explain.Workload, error) {
	total := 0
	for _, request := range requests {
		total += max(request.Count, 1)
	}
	if len(requests) > maxExplained || total > cluster.MaxBatch {
		return nil, fmt.Errorf("%w: at most %d workloads with %d instances in all can be explained at once; ask about fewer", cluster.ErrTooLarge, maxExplained, cluster.MaxBatch)
	}
	var trial *explain.Trial // nil unless it is complete
	err := c.afterDeletions(ctx, who.Scope, func(tx store.Tx) error {
		trial = nil
		var t explain.Trial
		for _, request := range requests {
			workload, err := c.explained(tx, who.Scope, request)
			if err != nil {
				return err
			}
			t.Admit(tx, c.site, who.Scope, workload, max(request.Count, 1))
		}
		if err := t.Prepare(tx); err != nil {
			return err
		}
		trial = &t
		return cmp.Or(t.Refused(), errDiscard) // a refusal may pass when a deletion has finished
	})
	if trial == nil {
		return nil, err
	}
	return c.scheduler.Workloads(ctx, who, trial)
}

// explained returns the workload of a request. A new one is tried as the tenant's own. If the
// tenant has one of that name, the new one takes its id, and with it its turn under round-robin.
func (c *Controller) explained(tx store.Tx, tenant string, request ExplainRequest) (cluster.Workload, error) {
	if request.New == nil {
		return state.Workloads.Find(tx, tenant, request.Workload)
	}
	workload, err := c.NewWorkload(tenant, WorkloadRequest{Name: request.New.Name, Spec: request.New.Spec})
	if err != nil {
		return workload, fmt.Errorf("workload %q: %w", workload.Name, err)
	}
	if err = state.Workloads.Add(tx, workload); errors.Is(err, cluster.ErrExists) {
		stored, err := state.Workloads.Find(tx, tenant, workload.Name)
		workload.ID = stored.ID
		return workload, err
	}
	return workload, err
}

// NodeName is the host name of a node, or its id if it has none.
func (c *Controller) NodeName(id string) string {
	node, _ := state.Nodes.Get(c.store.Latest(), id)
	return cmp.Or(node.Hostname, id)
}
