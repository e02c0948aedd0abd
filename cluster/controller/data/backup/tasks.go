package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const (
	// longestStall ends a task whose node is alive but reports no progress.
	longestStall = 12 * time.Hour
	// maxRepeats limits how often a task restarts after an interruption.
	maxRepeats = 30
	retryChore = 10 * time.Minute
	maxForget  = 500 // backups in one task
)

// call runs a task on a repository. It redacts the repository's secrets from all results, errors
// and progress.
func (r *runner) call(ctx context.Context, repository cluster.Repository, call loop.Call, opened *task.Repository) (result task.Result, err error) {
	if r.env.Unseal != nil { // otherwise Calls says that nodes cannot be reached
		if *opened, err = r.env.Unseal(repository); err != nil {
			return result, err
		}
	}
	access, share := opened.Access, int64(1)
	if call.Request.Maintain != nil {
		share = maxQueued
	}
	shared, _ := r.inUse.LoadOrStore(repository.ID, semaphore.NewWeighted(maxQueued))
	inUse := shared.(*semaphore.Weighted)
	if err := inUse.Acquire(ctx, share); err != nil {
		return result, err
	}
	defer inUse.Release(share)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(longestStall, func() { cancel(fmt.Errorf("%w: it has made no progress for %s", cluster.ErrTimeout, longestStall)) })
	defer stall.Stop()
	note, last, repeats := call.Note, cluster.CopyPending, 0
	call.Request.Tenant, call.Patience = repository.Tenant, patience
	call.Note = func(tx store.Tx, status loop.Status) error {
		stall.Reset(longestStall)
		if last == cluster.CopyRunning && status.State == cluster.CopyPending {
			if repeats++; repeats > maxRepeats {
				cancel(fmt.Errorf("%w: it was interrupted %d times", cluster.ErrUnavailable, repeats))
			}
		}
		last, status.Reason, status.Progress.Step = status.State, hide(status.Reason, access), hide(status.Progress.Step, access)
		return note(tx, status)
	}
	result, err = r.calls.Run(ctx, call)
	for n, warning := range result.Warnings {
		result.Warnings[n] = state.Clip(hide(warning, access))
	}
	result.Damage = state.Clip(hide(result.Damage, access))
	return result, conceal(err, access)
}

// backUp makes one backup, and records its outcome.
func (r *runner) backUp(ctx context.Context, id string) error {
	view := r.env.Store.Latest()
	b, err := state.Backups.Get(view, id)
	if err != nil || !unfinished(b) {
		return nil
	}
	change := func(tx store.Tx, edit func(*cluster.Backup) error) error {
		if now, err := state.Backups.Get(tx, id); err == nil && unfinished(now) {
			return edit(&now)
		}
		return nil
	}
	var result task.Result
	repository, failure := state.Repositories.Get(view, b.Repository)
	if repository.ReadOnly {
		failure = errors.New("the repository is read-only")
	}
	capture := subject.Replaced(view, cluster.Snapshot{Subject: b.Subject, Parts: b.Parts}).Capture
	if failure == nil {
		request := &task.Backup{
			Capture:  capture,
			Manifest: task.Manifest{Version: task.ManifestVersion, ID: b.ID, Name: b.Name, Subject: b.Subject, Scheduled: b.Scheduled, Claimed: repository.Claimed},
		}
		result, failure = r.call(ctx, repository, loop.Call{
			Node:    b.Node,
			Request: task.Request{Key: b.ID, Backup: request},
			Check:   subject.CheckNotMoved(request.Capture, b.Node),
			Note: func(tx store.Tx, status loop.Status) error {
				return change(tx, func(b *cluster.Backup) error {
					b.State, b.Reason, b.Progress = status.State, status.Reason, status.Progress
					return state.Backups.Put(tx, *b)
				})
			},
		}, &request.Repository)
	}
	moved := cmp.Or(failure, checkResult(b, result)) != nil && subject.Disturbed(r.env.Store.Latest(), capture, b.Node, b.Created)
	if moved {
		loop.Sleep(ctx, recheck)
	}
	if ctx.Err() != nil {
		return nil
	}
	_, err = r.env.Store.Update(ctx, func(tx store.Tx) error {
		return change(tx, func(b *cluster.Backup) error {
			if moved { // the run backs the subject up again, on the node that has it then
				return state.Backups.Remove(tx, *b)
			}
			return record(tx, *b, repository.Run.Started, result, failure)
		})
	})
	return err
}

// record stores the outcome of a backup in the run that started at the given time.
func record(tx store.Tx, b cluster.Backup, started time.Time, result task.Result, failure error) error {
	failure = cmp.Or(failure, checkResult(b, result))
	b.Progress, b.Reason = cluster.CopyProgress{}, ""
	switch {
	case failure != nil && deletedSince(tx, b.Subject, started):
		return state.Backups.Remove(tx, b) // the run backs up whatever remains of the subject
	case failure != nil:
		b.State, b.Reason = cluster.CopyFailed, sentence(failure)
	default:
		b.State, b.Parts, b.Manifest, b.Stored, b.Taken = cluster.CopyReady, result.Parts, result.Manifest, result.Stored, result.Taken.UTC()
		b.Warnings = Abridge(slices.Concat(b.Warnings, result.Warnings))
		if r, err := state.Repositories.Get(tx, b.Repository); err == nil && r.Run.Unfinished() && r.Run.Number == b.Run {
			r.Run.Done++ // plan counts them again when the backlog is empty
			return errors.Join(state.Repositories.Put(tx, r), state.Backups.Put(tx, b))
		}
	}
	return state.Backups.Put(tx, b)
}

// checkResult refuses a success that lacks its manifest or a volume.
func checkResult(b cluster.Backup, result task.Result) error {
	if result.Manifest == "" || result.Taken.IsZero() {
		return errors.New("its node reported no manifest")
	}
	for _, wanted := range b.Parts {
		if !slices.ContainsFunc(result.Parts, func(p cluster.Part) bool { return p.Volume == wanted.Volume && p.ID != "" }) {
			return fmt.Errorf("its node left out volume %s", subject.PartName(wanted))
		}
	}
	return nil
}

// deletedSince reports whether an instance or volume of a subject existed at the given time, and
// has been deleted since.
func deletedSince(r store.Reader, s cluster.Subject, then time.Time) bool {
	if i := s.Instance; i != nil && !i.Created.After(then) {
		if now := state.Instances.Peek(r, i.ID); now == nil || now.Desired == cluster.WantDeleted {
			return true
		}
	}
	return slices.ContainsFunc(s.Volumes, func(v cluster.Volume) bool {
		now := state.Volumes.Peek(r, v.ID)
		return !v.Created.After(then) && (now == nil || now.State == cluster.VolumeDeleting)
	})
}

// maintain does the chore that is due, and records its outcome.
func (r *runner) maintain(ctx context.Context, id string) error {
	s, found := situationOf(r.env.Store.Latest(), id)
	if !found {
		return nil
	}
	due := s.chore()
	if due == "" {
		return nil
	}
	var result task.Result
	var failure error
	switch due {
	case index:
		failure = r.index(ctx, s.repository)
	case forget:
		failure = r.forget(ctx, s.repository)
	case prune:
		// Another cluster may have taken over, and be in the middle of a backup.
		if failure = r.index(ctx, s.repository); failure == nil {
			result, failure = r.work(ctx, id, due, task.Maintain{Prune: true})
		}
	case verifySome:
		result, failure = r.verify(ctx, id, due, WeeklyPercent)
	case verifyAll:
		result, failure = r.verify(ctx, id, due, 100)
	}
	cancelled := failure != nil && ctx.Err() != nil
	return r.change(ctx, id, func(repository *cluster.Repository) cluster.Event {
		if repository.Progress = (cluster.CopyProgress{}); cancelled {
			return cluster.Event{}
		}
		if due == prune && failure == nil && result.Damage == "" && !repository.Pruned.Equal(s.repository.Pruned) {
			return cluster.Event{} // more was purged meanwhile, so it stays due
		}
		return recordChore(repository, due, result.Damage, failure, time.Now().UTC())
	})
}

// recordChore applies the outcome of a chore to a repository. It is pure.
func recordChore(r *cluster.Repository, done chore, damage string, failure error, now time.Time) (happened cluster.Event) {
	if done == verifyAll {
		r.Verifying = false
	}
	if failure != nil {
		if r.Reason == "" {
			happened = Event(*r, cluster.Error, "RepositoryFailing", fmt.Sprintf("could not %s: %s", done, sentence(failure)))
		}
		r.Reason, r.Retry = Failure(string(done), now, failure), now.Add(retryChore)
		return happened
	}
	r.Reason, r.Retry = "", time.Time{}
	switch done {
	case prune:
		r.Pruned, r.Damage = now, cmp.Or(damage, r.Damage)
	case verifySome:
		r.Verified, r.Damage = now, cmp.Or(damage, r.Damage) // a sample may miss known damage
	case verifyAll:
		r.Verified, r.VerifiedAll, r.Damage = now, now, damage
		happened = Event(*r, cluster.Info, "RepositoryVerified", "was verified, and all its data is intact.")
	}
	if damage != "" {
		return Event(*r, cluster.Error, "RepositoryDamaged", "is damaged, so back up to a new one now: "+damage)
	}
	return happened
}

// Failure formats the Reason of a repository whose maintenance failed. It includes the time,
// because the reason is still shown after its cause is fixed.
func Failure(what string, at time.Time, err error) string {
	reason := fmt.Sprintf("it could not %s at %s: %s", what, at.UTC().Format(time.RFC3339), sentence(err))
	if chore(what) == verifyAll { // other chores are retried automatically
		reason += "; after fixing the cause, repeat `ciao backup --verify`"
	}
	return reason
}

// work runs a maintenance task on any node. It skips pruning and forgetting if the repository has
// become read-only.
func (r *runner) work(ctx context.Context, id string, due chore, request task.Maintain) (task.Result, error) {
	view := r.env.Store.Latest()
	repository, err := state.Repositories.Get(view, id)
	if err != nil || repository.ReadOnly && (request.Prune || len(request.Forget) > 0) {
		return task.Result{}, err
	}
	// After a failure, another node may get the task.
	node, err := anyNode(slices.Collect(state.Nodes.All(view)), id+repository.Retry.String())
	if err != nil {
		return task.Result{}, err
	}
	return r.call(ctx, repository, loop.Call{
		Node:    node.ID,
		Request: task.Request{Key: id, Maintain: &request},
		Note: func(tx store.Tx, status loop.Status) error {
			now, err := state.Repositories.Get(tx, id)
			if err != nil {
				return nil
			}
			now.Progress = status.Progress
			now.Progress.Step = cmp.Or(status.Reason, status.Progress.Step, "starting to "+string(due))
			return state.Repositories.Put(tx, now)
		},
	}, &request.Repository)
}

// forget removes deleted backups from a repository, unless its listing shows another cluster's
// claim.
func (r *runner) forget(ctx context.Context, repository cluster.Repository) error {
	if err := r.index(ctx, repository); err != nil {
		return err
	}
	var rows []cluster.Backup
	var request task.Maintain
	for _, b := range allBy(r.env.Store.Latest(), state.ByRepository, repository.ID) {
		if b.State == cluster.CopyDeleting && len(rows) < maxForget {
			rows, request.Forget = append(rows, b), append(request.Forget, OriginOf(b))
		}
	}
	if len(rows) == 0 {
		return nil
	}
	if _, err := r.work(ctx, repository.ID, forget, request); err != nil {
		return err
	}
	for batch := range slices.Chunk(rows, batchSize) {
		if err := r.update(ctx, func(tx store.Tx) error { return take(tx, repository, step{remove: batch}) }); err != nil {
			return err
		}
	}
	return nil
}

// update ignores the cancellation of ctx, because the loop cancels a chore as soon as the chore's
// own writes show it as done.
func (r *runner) update(ctx context.Context, change func(store.Tx) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	_, err := r.env.Store.Update(ctx, change)
	return err
}

// change edits a repository that still exists.
func (r *runner) change(ctx context.Context, id string, edit func(*cluster.Repository) cluster.Event) error {
	return r.update(ctx, func(tx store.Tx) error {
		repository, err := state.Repositories.Get(tx, id)
		if err != nil {
			return nil
		}
		happened := edit(&repository)
		return errors.Join(state.Repositories.Put(tx, repository), state.PutEvent(tx, happened))
	})
}
