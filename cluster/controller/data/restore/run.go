// Package restore is the control loop that puts the data of a snapshot, backup or deletion back
// into volumes and instances. Package subject creates its work, for a user or for package lostnode.
// The loop stops the instances that use the targets, waits for a snapshot of the old data, and
// tells a node to replace that data. No instance starts with a target meanwhile, or after a failure
// that left the target without data. Start reading at plan.
package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// keepFinished is how long clients can see the result of a restore.
const keepFinished = time.Hour

type runner struct {
	env     loop.Env
	calls   *loop.Calls
	expires time.Time // when finished restores are next looked at; zero if there are none
}

// Run is the loop.
func Run(ctx context.Context, env loop.Env) error {
	l := &runner{env: env, calls: loop.NewCalls(env)}
	// Restores must finish even if the store's disk is full, because instances wait for them.
	return loop.Supervise(store.MakingRoom(ctx), env, l.round, state.Restores, state.Snapshots, state.Instances, state.Volumes, state.Nodes, state.Grants)
}

func (l *runner) round(ctx context.Context, workers *loop.Workers) (due time.Time, err error) {
	view := l.env.Store.Latest()
	for r := range state.UnfinishedRestores(view) {
		s := look(view, r)
		switch next := plan(s); {
		case next.action == run:
			// The key changes when a target is deleted, which restarts the task without it.
			workers.Keep(fmt.Sprint(r.ID, "/", len(s.restore.Parts)), func(ctx context.Context) error { return l.run(ctx, r.ID) })
		case next.action == wait && state.Clip(next.reason) == r.Reason:
		case next.action == place && s.chooseNode(view) == "" && r.Reason == state.Clip(s.noNode(view)):
		default:
			workers.Keep(r.ID, func(ctx context.Context) error { return l.change(ctx, r.ID, advance) })
		}
	}
	return l.expire(ctx, view)
}

// look reads the situation of a restore.
func look(r store.Reader, restore cluster.Restore) situation {
	s := situation{restore: subject.Remaining(r, restore)}
	users := append([]string{s.restore.Instance}, restore.Resume...)
	for _, part := range s.restore.Parts {
		if v, found := state.PeekVolume(r, restore.Tenant, part.Volume); found {
			s.volumes, users = append(s.volumes, v), append(users, v.Users()...)
		}
	}
	slices.Sort(users)
	for _, id := range slices.Compact(users) {
		if i, found := state.PeekInstance(r, id); found {
			if s.users = append(s.users, i); i.State == cluster.Pending && subject.HasLostVolume(r, id) {
				s.stranded = append(s.stranded, id)
			}
		} else if id != "" && !slices.Contains(restore.Resume, id) { // it is still in its batch
			s.users = append(s.users, cluster.Instance{ID: id, Name: id, State: cluster.Pending, Desired: cluster.WantActive})
		}
	}
	if before, err := state.Snapshots.Find(r, restore.Tenant, restore.After); err == nil {
		s.before = &before
	}
	return s
}

// change runs a transaction on the situation of a restore, unless that has finished.
func (l *runner) change(ctx context.Context, id string, change func(store.Tx, situation) error) error {
	_, err := l.env.Store.Update(ctx, func(tx store.Tx) error {
		r, err := state.Restores.Get(tx, id)
		if err != nil || !r.Finished.IsZero() {
			return nil
		}
		return change(tx, look(tx, r))
	})
	return err
}

// run runs the task of a restore, and records its outcome.
func (l *runner) run(ctx context.Context, id string) error {
	view := l.env.Store.Latest()
	r, err := state.Restores.Get(view, id)
	s := look(view, r)
	if err != nil || !r.Finished.IsZero() || plan(s).action != run {
		return nil
	}
	request, failure := l.request(view, s.restore)
	if failure == nil {
		request.Restore.Spare, failure = l.setAside(ctx, r)
	}
	var result task.Result
	targets := unasked
	if failure == nil {
		targets = unchanged
		result, failure = l.calls.Run(ctx, loop.Call{Node: r.Node, Request: request, Note: noteOn(id)})
	}
	if ctx.Err() != nil {
		return nil
	}
	return l.change(ctx, id, func(tx store.Tx, s situation) error {
		switch {
		case s.restore.State != cluster.CopyRunning || len(s.restore.Parts) == 0:
			return nil
		case errors.Is(failure, loop.ErrNodeLost):
			return s.fail(tx, failure.Error(), unknown)
		case cluster.CauseOf(failure) == cluster.CauseDamage:
			return errors.Join(markDamaged(tx, s.restore.Source.Backup, failure), s.fail(tx, failure.Error(), targets))
		case failure != nil:
			return s.fail(tx, failure.Error(), targets)
		case plan(s).action != run: // the task is repeated, which changes nothing
			return nil
		}
		return s.succeed(tx, result.Warnings)
	})
}

// noteOn stores the status of a restore's task.
func noteOn(id string) func(store.Tx, loop.Status) error {
	return func(tx store.Tx, status loop.Status) error {
		r, err := state.Restores.Get(tx, id)
		if err != nil || r.State != cluster.CopyRunning {
			return nil
		}
		r.Reason, r.Progress = status.Reason, status.Progress
		return state.Restores.Put(tx, r)
	}
}

// markDamaged marks a repository as damaged after a failed restore. It requests a full
// verification, which clears the mark if the repository is intact.
func markDamaged(tx store.Tx, backup string, failure error) error {
	b, _ := state.Backups.Get(tx, backup)
	r, err := state.Repositories.Get(tx, b.Repository)
	if err != nil || r.Damage != "" || r.ReadOnly && errors.Is(failure, cluster.ErrNotFound) { // its owner may have deleted the backup
		return nil
	}
	r.Damage, r.Verifying = "the restore of backup "+b.Name+" has met missing or corrupt data", !r.ReadOnly
	message := "Repository " + r.Name + " is damaged, so back up to a new one now: " + r.Damage
	return errors.Join(state.Repositories.Put(tx, r),
		state.PutEvent(tx, cluster.Event{Severity: cluster.Error, Tenant: r.Tenant, Reason: "RepositoryDamaged", Message: message}))
}

func (l *runner) request(view store.Reader, r cluster.Restore) (task.Request, error) {
	what := &task.Restore{ID: r.ID, Source: r.Source, Instance: r.Instance, Parts: r.Parts, KeepDeletion: subject.KeepsDeletion(view, r)}
	request := task.Request{Key: r.ID, Tenant: r.Tenant, Restore: what}
	if err := subject.CheckNode(view, r.Node, state.RestoreFeature(r.Source)); err != nil || r.Source.Backup == "" {
		return request, err
	}
	backup, err := state.Backups.Find(view, r.Tenant, r.Source.Backup)
	if err != nil {
		return request, err
	}
	row, err := state.Repositories.Get(view, backup.Repository)
	if err != nil {
		return request, fmt.Errorf("the repository of backup %s: %w", backup.Name, cluster.ErrNotFound)
	}
	repository, err := l.env.Unseal(row)
	what.Repository = &repository
	return request, err
}

// expire removes the restores that finished long ago, and returns when to do that again.
func (l *runner) expire(ctx context.Context, view store.Reader) (time.Time, error) {
	now := time.Now()
	if state.Restores.Len(view) == 0 {
		return time.Time{}, nil
	}
	if now.Before(l.expires) {
		return l.expires, nil
	}
	old := slices.DeleteFunc(slices.Collect(state.Restores.All(view)), func(r cluster.Restore) bool {
		return r.Finished.IsZero() || now.Sub(r.Finished) < keepFinished
	})
	for chunk := range slices.Chunk(old, store.MaxOperations/2) {
		_, err := l.env.Store.Update(ctx, func(tx store.Tx) (err error) {
			for _, r := range chunk {
				err = errors.Join(err, state.Restores.Remove(tx, r))
			}
			return err
		})
		if err != nil {
			return time.Time{}, err
		}
	}
	l.expires = now.Add(keepFinished / 4)
	return l.expires, nil
}
