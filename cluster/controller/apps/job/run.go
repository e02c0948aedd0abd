package job

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	retryAfter = time.Second // a step that could not be committed
	// sweepInterval is how often the loop checks for changes that no commit announces: a jump of
	// the clock, or the end of an obstacle outside the tenant.
	sweepInterval = time.Minute
	// sweepID stands for that sweep in the agenda.
	sweepID = "sweep"
)

// Run is the loop. Each step of a job changes a row, and so causes its next step.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // on a full disk, runs must still end and jobs must still be deleted
	r := &runner{env: env, leases: map[string]lease{}}
	return r.agenda.Run(ctx, env, r.follow, r.step, state.Jobs, state.Instances, state.Volumes, state.Tenants, state.Usages)
}

// summary holds the fields of a job that a sweep reads. The store caches it, so an idle job is
// neither copied nor planned.
type summary struct {
	id, tenant string
	busy       bool
	scheduled  time.Time
	next       time.Time
}

var summaries = store.Project(state.Jobs.Table, func(j cluster.Job) summary {
	_, running := underWay(j)
	busy := running || j.Deleting || j.Lease > 0 || expiredRun(j) > 0
	return summary{id: j.ID, tenant: j.Tenant, busy: busy, scheduled: j.Scheduled, next: Next(j)}
})

// lease is timed in memory. So neither a jump of the clock nor an outage of the controllers, during
// which no client can renew, ends a temporary job.
type lease struct {
	value uint64
	ends  time.Time
}

type runner struct {
	env    loop.Env
	agenda loop.Agenda
	leases map[string]lease // by job
}

// follow adds the jobs that a commit concerns.
func (r *runner) follow(commit store.Commit) {
	if commit.Resync {
		r.agenda.Add("", sweepID)
	}
	for before, after := range state.Jobs.PeekChanges(commit) {
		if j := cmp.Or(after, before); j != nil {
			r.agenda.Add(j.Tenant, j.ID)
		}
	}
	for before, after := range state.Instances.PeekChanges(commit) {
		if i := cmp.Or(after, before); i != nil {
			r.agenda.Add(i.Tenant, i.Job)
			if after == nil {
				r.agenda.Unblock(i.Tenant)
			}
		}
	}
}

// sweep adds every job that may need a step.
func (r *runner) sweep() {
	view, now := r.env.Store.Latest(), time.Now()
	for i := range state.Unreleased(view) {
		r.agenda.Add(i.Tenant, i.Job)
	}
	for j := range summaries.All(view) {
		if j.busy || !j.next.IsZero() && j.scheduled.Sub(now) > longestRewind {
			r.agenda.Add(j.tenant, j.id)
		} else {
			r.agenda.Remind(j.tenant, j.id, j.next)
		}
	}
	r.agenda.Remind("", sweepID, now.Add(sweepInterval))
}

func (r *runner) step(ctx context.Context, tenant, id string) {
	if id == sweepID {
		r.sweep()
		return
	}
	err := errors.Join(r.tendLease(ctx, id), r.advance(ctx, tenant, id))
	if err != nil && ctx.Err() == nil {
		r.env.Logger.Warn("cannot advance a job; retrying", slog.String("job", id), slog.Any("error", err))
		r.agenda.Remind(tenant, id, time.Now().Add(retryAfter))
	}
}

// advance takes the next step of a job, and records the condition that the job then waits for.
func (r *runner) advance(ctx context.Context, tenant, id string) error {
	var next step
	var refusal error
	update := func(take func(*change) error) error {
		_, err := r.env.Store.Update(ctx, func(tx store.Tx) error {
			j, err := state.Jobs.Get(tx, id)
			if next = (step{}); err != nil {
				return nil // it is gone
			}
			c := newChange(tx, r.env.Site, j)
			next = plan(situation{
				job:       j,
				instances: slices.Collect(state.Instances.By(tx, state.ByJob, id)),
				now:       c.now,
				keepsPort: func(i cluster.Instance) bool { return state.KeepsPort(r.env.Store.Latest(), i) },
			})
			return take(c)
		})
		return err
	}
	err := update(func(c *change) error {
		refusal = c.take(next)
		return refusal
	})
	if err != nil && next.action == create && (refusal != nil || errors.Is(err, store.ErrTooLarge)) {
		refusal = err
		err = update(func(c *change) error {
			if next.action != create {
				return nil
			}
			return c.refuse(refusal)
		})
		r.agenda.Block(tenant, id)
	}
	if err == nil {
		r.agenda.Remind(tenant, id, next.at)
	}
	return err
}

// tendLease notes the renewal of a temporary job's lease, and deletes the job when that has
// expired.
func (r *runner) tendLease(ctx context.Context, id string) error {
	j, _ := state.Jobs.Get(r.env.Store.Latest(), id) // zero if it is gone
	if j.Lease == 0 {
		delete(r.leases, id)
		return nil
	}
	l, now := r.leases[id], time.Now()
	if l.value != j.Lease {
		l = lease{j.Lease, now.Add(cluster.JobLease)}
		r.leases[id] = l
	}
	if now.Before(l.ends) {
		r.agenda.Remind(j.Tenant, id, l.ends)
		return nil
	}
	return r.abandon(ctx, id, l)
}

// abandon deletes a temporary job whose client has stopped renewing its lease.
func (r *runner) abandon(ctx context.Context, id string, l lease) error {
	_, err := r.env.Store.Update(ctx, func(tx store.Tx) error {
		j, err := state.Jobs.Get(tx, id)
		if err != nil || j.Lease != l.value || j.Deleting {
			return nil
		}
		event := cluster.Event{
			Severity: cluster.Warning,
			Tenant:   j.Tenant,
			Reason:   "JobAbandoned",
			Message:  "Job " + j.Name + " is deleted, because the `ciao run` that created it has stopped renewing its lease.",
		}
		return errors.Join(Delete(tx, j), state.PutEvent(tx, event))
	})
	return err
}
