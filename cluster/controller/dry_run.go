package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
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
	List  string // that contains the request
	Index int
	Err   error
}

// The lists of a dry run, by their names in the API.
const (
	RefusedPruning   = "prune"
	RefusedImage     = "images"
	RefusedSecret    = "secrets"
	RefusedVolume    = "volumes"
	RefusedWorkload  = "workloads"
	RefusedRecipe    = "recipes"
	RefusedService   = "services"
	RefusedJob       = "jobs"
	RefusedInstances = "instances"
)

// errDiscard ends the transaction of a dry run.
var errDiscard = errors.New("discard the transaction")

// DryRun returns the refusals that CreateWorkload and then CreateInstances would give for these
// requests, at most one more than cluster.MaxProblems. It stores nothing.
func (c *Controller) DryRun(ctx context.Context, tenant string, workloads []WorkloadRequest, instances []InstanceRequest) ([]Refusal, error) {
	return c.try(ctx, tenant, len(workloads), instances, func(t *trial) {
		t.createWorkloads(workloads)
		t.stopIfRefused() // instances would only miss those workloads
		t.createInstances(instances)
	})
}

// try runs steps in a transaction that it discards, and returns their refusals. It may run them
// more than once. The steps make the given requests for instances, and a number of others.
func (c *Controller) try(ctx context.Context, tenant string, others int, instances []InstanceRequest, steps func(*trial)) ([]Refusal, error) {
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
	err := c.afterDeletions(ctx, tenant, func(tx store.Tx) error {
		t = trial{DryRun: state.DryRun{Tx: tx}, c: c, ctx: ctx, tenant: tenant}
		steps(&t)
		if len(t.refusals) > 0 { // waiting for deletions helps only if they may lift every refusal
			at := slices.IndexFunc(t.refusals, func(r Refusal) bool { return !mayPass(r.Err) })
			return t.refusals[max(at, 0)].Err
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
	state.DryRun
	c        *Controller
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

func (t *trial) createWorkloads(requests []WorkloadRequest) {
	t.each(RefusedWorkload, len(requests), func(i int) error {
		workload, err := t.c.NewWorkload(t.tenant, requests[i])
		if err != nil {
			return err
		}
		return state.Workloads.Add(t.Tx, workload)
	})
}

func (t *trial) createInstances(requests []InstanceRequest) {
	t.each(RefusedInstances, len(requests), func(i int) error { return t.c.tryInstances(&t.DryRun, t.tenant, requests[i]) })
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
