package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Bounds of the work that one dry run can cause.
const (
	maxDryRunRequests  = 50_000
	maxDryRunInstances = 250_000
	dryRunTimeout      = 25 * time.Second
)

// A Refusal is a request of a dry run that would fail.
type Refusal struct {
	Workload bool // the index is into the workloads, and not the instances
	Index    int
	Err      error
}

// errDiscard ends the transaction of a dry run.
var errDiscard = errors.New("discard the transaction")

// DryRun returns the refusals that CreateWorkload and then CreateInstances would give for these
// requests, at most one more than cluster.MaxProblems. It stores nothing.
func (c *Controller) DryRun(ctx context.Context, tenant string, workloads []WorkloadRequest, instances []InstanceRequest) ([]Refusal, error) {
	count := 0
	for _, request := range instances {
		count += min(max(request.Count, 1), cluster.MaxBatch)
	}
	if len(workloads)+len(instances) > maxDryRunRequests || count > maxDryRunInstances {
		return nil, fmt.Errorf("%w: a dry run has at most %d requests for %d instances; send fewer at a time", cluster.ErrTooLarge, maxDryRunRequests, maxDryRunInstances)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, dryRunTimeout,
		fmt.Errorf("%w: the requests could not be checked in %s; send fewer at a time", cluster.ErrTooLarge, dryRunTimeout))
	defer cancel()
	var t trial
	err := c.afterDeletions(ctx, tenant, func(tx store.Tx) error {
		t = trial{}
		for i := 0; i < len(workloads) && t.goesOn(ctx); i++ {
			workload, err := c.NewWorkload(tenant, workloads[i])
			if err == nil {
				err = state.Workloads.Add(tx, workload)
			}
			t.note(Refusal{Workload: true, Index: i, Err: err})
		}
		t.stopped = t.stopped || len(t.refusals) > 0 // instances would only miss those workloads
		admissions := state.DryRun{Tx: tx}
		for i := 0; i < len(instances) && t.goesOn(ctx); i++ {
			t.note(Refusal{Index: i, Err: c.tryInstances(&admissions, tenant, instances[i])})
		}
		if len(t.refusals) > 0 {
			return t.refusals[0].Err // it may pass when a deletion has finished
		}
		return cmp.Or(context.Cause(ctx), errDiscard)
	})
	if len(t.refusals) > 0 || errors.Is(err, errDiscard) {
		return t.refusals, nil
	}
	return nil, err
}

func (c *Controller) tryInstances(admissions *state.DryRun, tenant string, request InstanceRequest) error {
	request.Count = cmp.Or(request.Count, 1)
	if err := validateInstances(tenant, request); err != nil {
		return err
	}
	template, err := c.template(admissions.Tx, tenant, request)
	if err != nil {
		return err
	}
	return admissions.Admit(template)
}

// trial collects the refusals of a dry run.
type trial struct {
	refusals []Refusal
	stopped  bool
}

func (t *trial) goesOn(ctx context.Context) bool { return !t.stopped && ctx.Err() == nil }

// note ignores a request without an error. A full quota would refuse every later request, too.
func (t *trial) note(r Refusal) {
	if r.Err == nil {
		return
	}
	r.Err = state.Classify(r.Err)
	t.refusals = append(t.refusals, r)
	t.stopped = len(t.refusals) > cluster.MaxProblems || errors.Is(r.Err, cluster.ErrOverQuota)
}
