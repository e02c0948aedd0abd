package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Timers follow the monotonic clock, and schedules the wall clock. So the loop looks at the wall
// clock at least this often while anything is due in the future.
const longestSleep = time.Minute

// Run is the loop.
func Run(ctx context.Context, env loop.Env) error {
	r := runner{env: env}
	return loop.Follow(ctx, env, r.round, state.Jobs, state.Instances, state.Volumes)
}

// summary is what a round reads of every job. The store caches it, so an idle job is neither
// copied nor planned.
type summary struct {
	id        string
	busy      bool
	scheduled time.Time
	next      time.Time
	lease     uint64
}

var summaries = store.Project(state.Jobs.Table, func(j cluster.Job) summary {
	_, running := underWay(j)
	return summary{id: j.ID, busy: running || j.Deleting || expiredRun(j) > 0, scheduled: j.Scheduled, next: Next(j), lease: j.Lease}
})

// lease is timed in memory. So neither a jump of the clock nor an outage of the controllers, during
// which no client can renew, ends a temporary job.
type lease struct {
	value uint64
	ends  time.Time
}

type runner struct {
	env    loop.Env
	leases map[string]lease // by job
}

// round takes one step for each job that needs one. Each step changes a row, and so causes the next
// round.
func (r *runner) round(ctx context.Context) (due time.Time, err error) {
	view, now := r.env.Store.Latest(), time.Now()
	active, leases := map[string]bool{}, map[string]lease{}
	for i := range state.Unreleased(view) {
		active[i.Job] = true
	}
	for j := range summaries.All(view) {
		if j.lease > 0 {
			l := r.leases[j.id]
			if l.value != j.lease {
				l = lease{j.lease, now.Add(cluster.JobLease)}
			}
			if leases[j.id] = l; now.Before(l.ends) {
				due = earlier(due, l.ends)
			} else {
				err = errors.Join(err, r.abandon(ctx, j.id, l))
			}
		}
		next := j.next
		if j.busy || active[j.id] || !next.IsZero() && (!now.Before(next) || j.scheduled.Sub(now) > longestRewind) {
			var failed error
			next, failed = r.advance(ctx, j.id)
			err = errors.Join(err, cluster.Wrap(failed, "job %s", j.id))
		}
		due = earlier(due, next)
	}
	r.leases = leases
	if !due.IsZero() {
		due = earlier(due, now.Add(longestSleep))
	}
	return due, err
}

// advance takes the next step of a job, and returns when the job is due again by itself.
func (r *runner) advance(ctx context.Context, id string) (time.Time, error) {
	var next step
	var refusal error
	// On a full disk, runs must still end and jobs must still be deleted.
	update := func(take func(*change) error) error {
		_, err := r.env.Store.Update(store.MakingRoom(ctx), func(tx store.Tx) error {
			j, err := state.Jobs.Get(tx, id)
			if err != nil {
				return nil // it is gone
			}
			c := newChange(tx, r.env.Site, j)
			next = plan(situation{job: j, instances: slices.Collect(state.Instances.By(tx, state.ByJob, id)), now: c.now})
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
		next.at = earlier(next.at, time.Now().Add(longestSleep)) // its wait may have a limit
	}
	return next.at, err
}

// abandon deletes a temporary job whose client has stopped renewing its lease.
func (r *runner) abandon(ctx context.Context, id string, l lease) error {
	_, err := r.env.Store.Update(store.MakingRoom(ctx), func(tx store.Tx) error {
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
