package snapshot

import (
	"cmp"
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

const (
	// patience is how long a snapshot waits for a disconnected node. Any later, it would not
	// capture the data that the user asked for.
	patience = 5 * time.Minute
	// retryErase is the pause after a node has failed to erase a snapshot.
	retryErase = 10 * time.Second
	// retryMoved is the pause before a snapshot that a move has delayed is tried again.
	retryMoved = time.Second
)

type action int

const (
	rest action = iota
	take
	erase
	cancel // its rollback has ended without it
)

// plan returns a snapshot's next action. rollback is the restore in s.Restore; zero if that is
// gone.
func plan(s cluster.Snapshot, rollback cluster.Restore) action {
	switch {
	case s.Arriving != "": // a deletion would precede the installation
		return rest
	case s.State == cluster.CopyDeleting:
		return erase
	case s.State != cluster.CopyPending && s.State != cluster.CopyRunning:
		return rest
	case s.Restore == "", rollback.State == cluster.CopyRunning:
		return take
	case rollback.State == cluster.CopyPending: // instances may still write
		return rest
	}
	return cancel
}

type runner struct {
	env   loop.Env
	calls *loop.Calls
}

// Run is the loop that takes and erases snapshots.
func Run(ctx context.Context, env loop.Env) error {
	l := runner{env, loop.NewCalls(env)}
	return loop.Supervise(store.MakingRoom(ctx), env, l.round, state.Snapshots, state.Restores)
}

func (l runner) round(_ context.Context, workers *loop.Workers) (time.Time, error) {
	view := l.env.Store.Latest()
	for _, unfinished := range []cluster.CopyState{cluster.CopyPending, cluster.CopyRunning, cluster.CopyDeleting} {
		for s := range state.Snapshots.By(view, state.ByState, string(unfinished)) {
			switch next := planOf(view, s); next {
			case take:
				workers.Keep("take/"+s.ID, func(ctx context.Context) error { return l.take(ctx, s.ID) })
			case erase:
				workers.Keep("erase/"+s.ID, func(ctx context.Context) error { return l.erase(ctx, s.ID) })
			case cancel:
				workers.Keep("cancel/"+s.ID, func(ctx context.Context) error {
					return l.change(ctx, s.ID, next, func(tx store.Tx, s cluster.Snapshot) error { return Delete(tx, &s) })
				})
			}
		}
	}
	return time.Time{}, nil
}

func planOf(r store.Reader, s cluster.Snapshot) action {
	rollback, _ := state.Restores.Get(r, s.Restore)
	return plan(s, rollback)
}

// due returns a snapshot, and whether its next action is the given one.
func due(r store.Reader, id string, next action) (cluster.Snapshot, bool) {
	s, err := state.Snapshots.Get(r, id)
	return s, err == nil && planOf(r, s) == next
}

// change runs a transaction on a snapshot that still needs an action.
func (l runner) change(ctx context.Context, id string, next action, change func(store.Tx, cluster.Snapshot) error) error {
	_, err := l.env.Store.Update(ctx, func(tx store.Tx) error {
		if s, is := due(tx, id, next); is {
			return change(tx, s)
		}
		return nil
	})
	return err
}

// note stores the status of a snapshot's task.
func note(id string, next action) func(store.Tx, loop.Status) error {
	return func(tx store.Tx, status loop.Status) error {
		s, is := due(tx, id, next)
		if !is || next == erase && status.Reason == s.Reason {
			return nil
		}
		if s.Reason = status.Reason; next == take {
			s.State, s.Progress = status.State, status.Progress
		}
		return state.Snapshots.Put(tx, s)
	}
}

// take tells a node to take a snapshot, and records the outcome.
func (l runner) take(ctx context.Context, id string) error {
	planned, view := time.Now(), l.env.Store.Latest()
	s, is := due(view, id, take)
	if !is {
		return nil
	}
	live, failure := liveOf(view, s)
	if failure == nil && live.Node != s.Node { // recorded first, so that a deletion finds the data
		return l.change(ctx, id, take, func(tx store.Tx, s cluster.Snapshot) error {
			s.Node = live.Node
			return state.Snapshots.Put(tx, s)
		})
	}
	if failure == nil && s.Restore == "" && live.Delay(view) != nil {
		return l.postpone(ctx, id)
	}
	var result task.Result
	if failure == nil {
		request := task.Request{Key: id, Tenant: s.Tenant, Snapshot: &task.Snapshot{ID: id, Capture: live.Capture}}
		check := subject.CheckNotMoved(live.Capture, s.Node)
		result, failure = l.calls.Run(ctx, loop.Call{Node: s.Node, Request: request, Patience: patience, Check: check, Note: note(id, take)})
	}
	if failure == nil {
		failure = l.change(ctx, id, take, func(tx store.Tx, s cluster.Snapshot) error { return succeed(tx, s, live.Subject, result) })
		if !errors.Is(failure, cluster.ErrOverQuota) && !errors.Is(failure, subject.ErrNoData) {
			return failure
		}
		// If this fails, Collect erases the snapshot later.
		_, _ = l.calls.Run(ctx, loop.Call{Node: s.Node, Request: eraseRequest(s), Patience: time.Nanosecond})
	}
	if ctx.Err() != nil {
		return nil
	}
	if subject.Disturbed(l.env.Store.Latest(), live.Capture, s.Node, planned) {
		return l.postpone(ctx, id)
	}
	return l.change(ctx, id, take, func(tx store.Tx, s cluster.Snapshot) error { return fail(tx, s, failure) })
}

// postpone makes a snapshot wait for a move of its data.
func (l runner) postpone(ctx context.Context, id string) error {
	const reason = "its data is moving to another node or storage"
	defer loop.Sleep(ctx, retryMoved)
	return l.change(ctx, id, take, func(tx store.Tx, s cluster.Snapshot) error {
		if s.Reason == reason {
			return nil
		}
		return note(id, take)(tx, loop.Status{State: cluster.CopyPending, Reason: reason})
	})
}

// liveOf describes the data of a snapshot that is about to be taken, with its node.
func liveOf(r store.Reader, s cluster.Snapshot) (live subject.Live, err error) {
	switch noun, id, _ := s.Subject.Identify(); {
	case s.Restore != "":
		live = subject.Replaced(r, s)
	case noun == "instance":
		live, err = describe(r, s.Tenant, id, "")
	default:
		live, err = describe(r, s.Tenant, "", id)
	}
	if err == nil && live.Node == "" {
		if n, _ := state.Nodes.Get(r, s.Node); n.State == cluster.NodeMissing || state.CutOffFromCeph(n) {
			s.Node = "" // its users have failed over
		}
		if live.Node = cmp.Or(s.Node, subject.ChooseNode(r, cluster.FeatureSnapshots, live.Subject.Volumes)); live.Node == "" {
			err = errors.New(noCephNode)
		}
	}
	return live, cmp.Or(err, subject.CheckNode(r, live.Node, cluster.FeatureSnapshots))
}

const noCephNode = "no connected node reaches Ceph and supports snapshots"

func succeed(tx store.Tx, s cluster.Snapshot, of cluster.Subject, result task.Result) error {
	noun, id, name := of.Identify()
	switch {
	case len(result.Parts) == 0 && s.Restore != "":
		s.State = cluster.CopyDeleting // the rollback replaces nothing that could be kept
		r, err := state.Restores.Get(tx, s.Restore)
		r.After = ""
		return errors.Join(err, state.Restores.Put(tx, r), state.Snapshots.Put(tx, s))
	case len(result.Parts) == 0:
		return fmt.Errorf("%s %s %w: it has neither volumes nor VOLUME directories", noun, name, subject.ErrNoData)
	}
	s.State, s.Reason, s.Progress = cluster.CopyReady, "", cluster.CopyProgress{}
	exempt := subject.Exempt(s)
	s.Subject, s.Parts, s.SizeMiB = of, result.Parts, 0
	s.Pause, s.Taken = cluster.Duration(result.Pause), cmp.Or(result.Taken, time.Now()).UTC()
	for _, part := range s.Parts {
		if !exempt {
			s.SizeMiB += min(max(part.SizeMiB, 0), cluster.MaxVolumeMiB)
		}
	}
	for _, warning := range result.Warnings[:min(len(result.Warnings), cluster.MaxProblems)] {
		s.Warnings = append(slices.Clip(s.Warnings), state.Clip(warning))
	}
	if !slices.ContainsFunc(s.Parts, func(p cluster.Part) bool { return p.Storage != cluster.StorageCeph }) {
		s.Node = ""
	}
	return errors.Join(state.Snapshots.Update(tx, s), tell(tx, s, cluster.Info, "SnapshotTaken", fmt.Sprintf("of %s %s was taken.", noun, cmp.Or(name, id))))
}

// fail marks a snapshot as failed, and releases its quota. The row stays, so that the tenant sees
// the reason.
func fail(tx store.Tx, s cluster.Snapshot, failure error) error {
	if err := state.GiveBack(tx, s.Tenant, cluster.Usage{DiskMiB: s.SizeMiB}); err != nil {
		return err
	}
	s.State, s.Reason, s.Progress, s.Parts, s.SizeMiB = cluster.CopyFailed, state.Clip(failure.Error()), cluster.CopyProgress{}, nil, 0
	return put(tx, s, cluster.Error, "SnapshotFailed", "has failed: "+s.Reason)
}

func eraseRequest(s cluster.Snapshot) task.Request {
	return task.Request{Key: s.ID, Tenant: s.Tenant, DeleteSnapshot: &task.DeleteSnapshot{ID: s.ID, Parts: s.Parts}}
}

// erase deletes a snapshot from its node, and then removes its row. If the node is lost, Collect
// erases the data when the node returns.
func (l runner) erase(ctx context.Context, id string) error {
	s, is := due(l.env.Store.Latest(), id, erase)
	if !is {
		return nil
	}
	call := loop.Call{Node: s.Node, Request: eraseRequest(s), Note: note(id, erase)}
	_, err := l.calls.Run(ctx, call)
	if errors.Is(err, loop.ErrNodeLost) && slices.ContainsFunc(s.Subject.Volumes, cluster.Volume.Shared) {
		call.Node, call.Patience = subject.ChooseNode(l.env.Store.Latest(), cluster.FeatureSnapshots, s.Subject.Volumes), patience
		if _, err = l.calls.Run(ctx, call); errors.Is(err, loop.ErrNodeLost) {
			err = errors.New(noCephNode)
		}
	}
	if node := s.Node; err == nil || errors.Is(err, loop.ErrNodeLost) {
		return l.change(ctx, id, erase, func(tx store.Tx, s cluster.Snapshot) error {
			if s.Node != node { // the store has followed its data
				return nil
			}
			return errors.Join(state.Snapshots.Remove(tx, s), tell(tx, s, cluster.Info, "SnapshotDeleted", "was deleted."))
		})
	}
	defer loop.Sleep(ctx, retryErase)
	return l.change(ctx, id, erase, func(tx store.Tx, s cluster.Snapshot) error {
		s.Reason = state.Clip(err.Error()) + "; retrying"
		return state.Snapshots.Put(tx, s)
	})
}
