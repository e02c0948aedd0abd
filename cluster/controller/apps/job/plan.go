// Package job runs workloads to their end, on request and on schedules. It has the use cases of
// jobs and their control loop.
//
// A job's row holds its runs, and each step is one transaction over that row and one instance. So a
// new leader continues a run, and never repeats one. Instances have the policy cluster.RunOnce:
// only this package starts a program again, as one of the job's retries.
package job

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// action is what a job needs next.
type action int

const (
	sleep   action = iota
	begin          // start the run for the time step.at
	rewind         // continue the schedule from now
	create         // create the run's next instance
	retry          // restart the instance
	fail           // begin to end the run as failed
	stop           // stop the instance
	release        // release the ended instance, and count it if it succeeded
	vacate         // take the address of an instance that was released with it
	finish         // record the run's result
	remove         // delete the instance
	drop           // forget the oldest run
	forget         // remove the job
)

// step is an action with its details.
type step struct {
	action   action
	instance cluster.Instance // that it is about, if any
	reason   string           // fail
	at       time.Time        // begin; for sleep, when to plan again, or zero
}

// situation is all that the next step of a job depends on.
type situation struct {
	job       cluster.Job
	instances []cluster.Instance
	now       time.Time
	keepsPort func(cluster.Instance) bool // see state.KeepsPort
}

const (
	// The pause before a retry doubles from the first to the longest.
	firstPause   = 2 * time.Second
	longestPause = 5 * time.Minute
	// A run that is ending waits this long for an instance that is being deleted, after its grace.
	longestDeletion = 30 * time.Second
	// A job does not repeat scheduled times after the clock is set back. If it would have to wait
	// for longer than this, the earlier clock is taken to have been wrong.
	longestRewind = 7 * 24 * time.Hour
)

// plan says what a job needs next. It is pure.
func plan(s situation) step {
	s.instances = sorting.Sorted(slices.Values(s.instances), func(a, b cluster.Instance) int {
		return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(a.Number, b.Number))
	})
	if s.job.Deleting {
		return s.deleting()
	}
	if next := s.tidy(); next.action != sleep {
		return next
	}
	if run, ok := underWay(s.job); ok {
		return s.running(run)
	}
	return s.idle()
}

// underWay returns the job's run that has not finished.
func underWay(j cluster.Job) (cluster.Run, bool) {
	run, ok := j.LastRun()
	return run, ok && run.State == cluster.RunRunning
}

func succeeded(i cluster.Instance) bool {
	return state.Ended(i.State) && i.ExitCode != nil && *i.ExitCode == 0
}

// deleting gives programs their grace time before it deletes their instances.
func (s situation) deleting() step {
	for _, i := range s.instances {
		switch {
		case i.Desired == cluster.WantDeleted:
		case i.State != cluster.Active && i.State != cluster.Stopping:
			return step{action: remove, instance: i}
		case i.Desired == cluster.WantActive:
			return step{action: stop, instance: i}
		}
	}
	if len(s.instances) == 0 {
		return step{action: forget}
	}
	return step{}
}

// tidy releases instances that have their final result, and deletes those that are no longer kept.
func (s situation) tidy() step {
	run, running := underWay(s.job)
	expired := expiredRun(s.job)
	var kept []cluster.Instance
	for _, i := range s.instances {
		current := running && i.Run == run.Number && run.Ending == ""
		switch {
		case i.Desired == cluster.WantDeleted:
		case i.Run <= expired:
			return step{action: remove, instance: i}
		case i.Released && len(i.Addresses) > 0 && !s.keepsPort(i):
			return step{action: vacate, instance: i}
		case i.Released:
			kept = append(kept, i)
		case succeeded(i), !current && state.Ended(i.State):
			return step{action: release, instance: i}
		case !current && i.Desired == cluster.WantActive:
			return step{action: stop, instance: i}
		}
	}
	switch {
	case len(kept) > cluster.MaxKeptInstances:
		// the logs of failures are the ones that users need
		return step{action: remove, instance: kept[max(0, slices.IndexFunc(kept, succeeded))]}
	case expired > 0:
		return step{action: drop}
	}
	return step{}
}

// expiredRun is the number of the oldest run if the job has more finished ones than it keeps, or 0.
func expiredRun(j cluster.Job) uint64 {
	finished := len(j.Runs)
	if _, running := underWay(j); running {
		finished--
	}
	if finished <= j.Spec.WithDefaults().Keep {
		return 0
	}
	return j.Runs[0].Number
}

// running advances the run that is under way.
func (s situation) running(run cluster.Run) step {
	if run.Ending != "" || run.Succeeded == run.Count {
		return s.ending(run)
	}
	live := slices.DeleteFunc(slices.Clone(s.instances), func(i cluster.Instance) bool {
		return i.Run != run.Number || i.Released || i.Desired == cluster.WantDeleted
	})
	for _, i := range live {
		if reason := s.failure(run, i); reason != "" {
			return step{action: fail, instance: i, reason: reason}
		}
	}
	var next step
	if timeout := s.job.Spec.Timeout; timeout > 0 {
		next.at = run.Started.Add(time.Duration(timeout))
	}
	switch {
	case len(live) < run.Created-run.Succeeded:
		return step{action: fail, reason: "one of its instances was deleted"}
	case !next.at.IsZero() && !s.now.Before(next.at):
		return step{action: fail, reason: fmt.Sprintf("it did not finish within its timeout of %s", s.job.Spec.Timeout)}
	case run.Restored && len(live) == 0:
		return step{action: fail, reason: restoredReason}
	}
	for _, i := range live {
		if !state.Ended(i.State) {
			continue
		}
		due := i.Changed.Add(wait.Backoff(firstPause, longestPause, i.Retries))
		if !s.now.Before(due) || s.now.Before(i.Changed) { // or the clock was set back
			return step{action: retry, instance: i}
		}
		next.at = earlier(next.at, due)
	}
	if run.Created < run.Count && len(live) < s.job.Spec.Parallel && !run.Restored {
		next.action = create
	}
	return next
}

// ending finishes a run once its instances have given back what the next run needs. It does not
// depend on a node that may never answer.
func (s situation) ending(run cluster.Run) step {
	for _, i := range s.instances {
		switch until := i.Changed.Add(longestDeletion + time.Duration(i.StopGrace())); {
		case i.Run != run.Number || i.Released || i.State == cluster.Missing:
		case i.Desired != cluster.WantDeleted:
			return step{}
		case s.now.Before(until) && !s.now.Before(i.Changed): // unless the clock was set back
			return step{at: until}
		}
	}
	return step{action: finish}
}

const restoredReason = "the store was restored from a backup, and the rest of the run may have been done since"

// failure says why an instance that has not succeeded fails its run; it is empty if it does not.
func (s situation) failure(run cluster.Run, i cluster.Instance) string {
	var what string
	switch ended := state.Ended(i.State); {
	case i.State == cluster.Missing:
		what = "is missing, and may or may not have finished"
	case i.Desired == cluster.WantStopped:
		what = "was stopped"
	case run.Restored && (i.State == cluster.Pending || i.State == cluster.Scheduled):
		return restoredReason
	case !ended, i.Retries < s.job.Spec.Retries && !run.Restored:
		return ""
	case i.Retries > 0:
		what = fmt.Sprintf("failed %d times", i.Retries+1)
	default:
		what = "failed"
	}
	if i.Reason != "" {
		what += ": " + i.Reason
	}
	return "instance " + i.Name + " " + what
}

// idle starts a run for the latest scheduled time that has passed.
func (s situation) idle() step {
	times, ok := scheduleOf(s.job)
	if !ok {
		return step{}
	}
	if s.job.Scheduled.Sub(s.now) > longestRewind {
		return step{action: rewind}
	}
	if due := times.Latest(s.job.Scheduled, s.now); !due.IsZero() {
		return step{action: begin, at: due}
	}
	return step{at: times.Next(s.job.Scheduled)}
}

func scheduleOf(j cluster.Job) (cron.Schedule, bool) {
	if j.Spec.Schedule == "" || j.Deleting {
		return cron.Schedule{}, false
	}
	times, err := cron.ParseFor(j.ID, j.Spec.Schedule, j.Spec.TimeZone)
	return times, err == nil // Put has validated it
}

// Next is the first scheduled time that a job has had no run for, or the zero time. It is in the
// past while a run is overdue.
func Next(j cluster.Job) time.Time {
	times, ok := scheduleOf(j)
	if !ok {
		return time.Time{}
	}
	return times.Next(j.Scheduled)
}

// earlier returns the earlier of two times; the zero time is never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
