package plan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Bounds of the work that one dry run can cause.
const (
	maxDryRunRequests  = 50_000
	maxDryRunInstances = 250_000
	dryRunTimeout      = 25 * time.Second
)

// A Refusal is a request of a dry run that would fail.
type Refusal struct {
	List  string // that contains the request
	Index int
	Err   error
}

// The lists of a dry run, by their names in the API.
const (
	RefusedTenant    = "new_tenant"
	RefusedPruning   = "prune"
	RefusedImage     = "images"
	RefusedSecret    = "secrets"
	RefusedVolume    = "volumes"
	RefusedWorkload  = "workloads"
	RefusedRecipe    = "recipes"
	RefusedService   = "services"
	RefusedRollback  = "rollbacks"
	RefusedJob       = "jobs"
	RefusedInstances = "instances"

	RefusedSecurityGroup = "security_groups"
)

// try runs steps in a transaction that it discards, and returns their refusals. It may run them
// more than once. The steps make the given requests for instances, and a number of others.
func (p Planner) try(ctx context.Context, tenant string, others int, instances []usecase.InstanceRequest, steps func(*trial)) ([]Refusal, error) {
	count := 0
	for _, request := range instances {
		count += min(max(request.Count, 1), cluster.MaxBatch)
	}
	if others+len(instances) > maxDryRunRequests || count > maxDryRunInstances {
		return nil, fmt.Errorf("%w: a dry run has at most %d requests for %d instances; send fewer at a time", cluster.ErrTooLarge, maxDryRunRequests, maxDryRunInstances)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, dryRunTimeout,
		fmt.Errorf("%w: the requests could not be checked in %s; send fewer at a time", cluster.ErrTooLarge, dryRunTimeout))
	defer cancel()
	var t trial
	err := p.Controller.Try(ctx, tenant, func(inner *usecase.Trial) error {
		t = trial{Trial: inner, planner: p, ctx: ctx, tenant: tenant}
		steps(&t)
		if len(t.refusals) > 0 { // waiting for deletions helps only if they may lift every refusal
			at := slices.IndexFunc(t.refusals, func(r Refusal) bool { return !usecase.MayPass(r.Err) })
			return t.refusals[max(at, 0)].Err
		}
		return context.Cause(ctx)
	})
	if len(t.refusals) > 0 {
		return t.refusals, nil
	}
	return nil, err
}

// trial collects the refusals of a dry run.
type trial struct {
	*usecase.Trial
	planner  Planner
	ctx      context.Context
	tenant   string
	refusals []Refusal
	stopped  bool
}

func (t *trial) goesOn() bool { return !t.stopped && t.ctx.Err() == nil }

func (t *trial) stopIfRefused() { t.stopped = t.stopped || len(t.refusals) > 0 }

// each tries the n requests of a list.
func (t *trial) each(list string, n int, try func(int) error) {
	for i := 0; i < n && t.goesOn(); i++ {
		t.note(Refusal{List: list, Index: i, Err: try(i)})
	}
}

func (t *trial) createWorkloads(requests []usecase.WorkloadRequest) {
	t.each(RefusedWorkload, len(requests), func(i int) error {
		workload, err := t.planner.Controller.NewWorkload(t.tenant, requests[i])
		if err != nil {
			return err
		}
		return state.Workloads.Add(t.Tx, workload)
	})
}

func (t *trial) createInstances(requests []usecase.InstanceRequest) {
	t.each(RefusedInstances, len(requests), func(i int) error { return t.CreateInstances(requests[i]) })
}

// note ignores a request without an error. A full quota would refuse every later request, too.
func (t *trial) note(r Refusal) {
	if r.Err == nil {
		return
	}
	r.Err = state.Classify(r.Err)
	t.refusals = append(t.refusals, r)
	t.stopped = len(t.refusals) > cluster.MaxProblems || errors.Is(r.Err, cluster.ErrOverQuota)
}
