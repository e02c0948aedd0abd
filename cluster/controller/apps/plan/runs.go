package plan

import (
	"cmp"
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Run is a command that runs once, as a temporary job. Its other fields override the workload's.
type Run struct {
	Tenant string
	Job    cluster.JobSpec

	Command     []string
	Secrets     []string // in addition
	Environment map[string]string
	MemoryMiB   int64
}

// overridden applies a run to a workload's spec, and validates the result.
func (r Run) overridden(spec cluster.WorkloadSpec) (cluster.WorkloadSpec, error) {
	if len(r.Command) > 0 {
		spec.Command = r.Command
	}
	spec.Secrets = slices.Compact(slices.Sorted(slices.Values(slices.Concat(spec.Secrets, r.Secrets))))
	spec.Requirements.MemoryMiB = cmp.Or(r.MemoryMiB, spec.Requirements.MemoryMiB)
	spec, err := spec.WithDefaults().WithEnvironment(r.Environment)
	return spec, cmp.Or(err, spec.Validate())
}

// StartRun starts a run of a stored workload, or of an image if ref is empty.
func (p Planner) StartRun(ctx context.Context, run Run, ref, image string) (j cluster.Job, err error) {
	err = p.Controller.Transact(ctx, run.Tenant, func(tx store.Tx) (err error) {
		workload := job.ImageWorkload(run.Tenant, image)
		if ref != "" {
			if workload, err = state.Workloads.Find(tx, run.Tenant, ref); err != nil {
				return err
			}
		}
		if workload.Spec, err = run.overridden(workload.Spec); err != nil {
			return err
		}
		j, err = job.StartTemporary(tx, p.Controller.Site(), run.Tenant, workload, run.Job)
		return err
	})
	return j, err
}

// StartOneOff starts a run of a workload that is not stored. With pull, its node pulls the image
// first, unless the workload forbids that.
func (p Planner) StartOneOff(ctx context.Context, run Run, recipe usecase.WorkloadRequest, how cluster.OneOff, pull bool) (j cluster.Job, err error) {
	if recipe.Spec, err = run.overridden(recipe.Spec); err != nil {
		return j, err
	}
	workload, err := p.Controller.NewWorkload(run.Tenant, recipe)
	if err != nil {
		return j, err
	}
	if workload.Spec.OneOff = &how; pull && workload.Spec.Pull != cluster.PullNever {
		workload.Spec.Pull = cluster.PullAlways
	}
	err = p.Controller.Transact(ctx, run.Tenant, func(tx store.Tx) (err error) {
		j, err = job.StartOneOff(tx, p.Controller.Site(), workload, run.Job)
		return err
	})
	return j, err
}
