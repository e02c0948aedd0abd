package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Run is the loop that carries moves out, and removes finished ones.
func Run(ctx context.Context, env loop.Env) error {
	return loop.Supervise(store.MakingRoom(ctx), env, func(ctx context.Context, workers *loop.Workers) (time.Time, error) {
		for _, m := range admit(slices.Collect(state.UnfinishedMoves(env.Store.Latest()))) {
			workers.Keep(m.ID, worker{env, m.ID}.run)
		}
		return expire(ctx, env.Store)
	}, state.Moves)
}

func expire(ctx context.Context, db store.Store) (time.Time, error) {
	view := db.Latest()
	finished := slices.DeleteFunc(slices.Collect(state.Moves.All(view)), func(m cluster.Move) bool { return !m.Phase.Ended() })
	ids, due := expired(finished, func(id string) bool { n, _ := state.Nodes.Get(view, id); return n.Evacuated }, time.Now())
	for some := range slices.Chunk(ids, store.MaxOperations/2) {
		_, err := db.Update(ctx, func(tx store.Tx) (err error) {
			for _, id := range some {
				if state.Moves.Has(tx, id) {
					err = errors.Join(err, state.Moves.Delete(tx, id))
				}
			}
			return err
		})
		if err != nil {
			return due, err
		}
	}
	return due, nil
}

// worker carries out one move.
type worker struct {
	loop.Env
	id string
}

// run returns when the move has ended. An error is one of the store, after which the row decides
// again.
func (w worker) run(ctx context.Context) error {
	for ctx.Err() == nil {
		view := w.Store.Latest()
		m, err := state.Moves.Get(view, w.id)
		if err != nil {
			return nil
		}
		switch plan(m, state.Restored(view)) {
		case rest:
			return nil
		case attempt:
			err = w.attempt(ctx, m)
		case undo:
			err = w.undo(ctx, m, interrupted(errors.New("the leading controller changed, or its store did not answer")), false)
		case disown:
			err = w.fail(ctx, m, errUnsettled)
		case release:
			err = w.release(ctx, m)
		case install:
			err = w.install(ctx, m)
		case drop:
			err = w.drop(ctx, m)
		}
		if err != nil && !errors.Is(err, errOvertaken) {
			return err
		}
	}
	return nil
}

// errOvertaken says that somebody else has changed the phase of a move.
var errOvertaken = errors.New("the move has changed")

func interrupted(err error) error { return cluster.WithCause(err, cluster.CauseInterrupted) }

// current returns the move's row, or errOvertaken if it has left the phase or the attempt of then.
func current(r store.Reader, then cluster.Move) (cluster.Move, error) {
	m, err := state.Moves.Get(r, then.ID)
	if err != nil || m.Phase != then.Phase || m.Attempt != then.Attempt {
		return m, errOvertaken
	}
	return m, nil
}

// change runs a transaction on a move that is still in the same phase, and stores and returns the
// changed row.
func (w worker) change(ctx context.Context, then cluster.Move, change func(store.Tx, *cluster.Move) error) (cluster.Move, error) {
	var m cluster.Move
	_, err := w.Store.Update(ctx, func(tx store.Tx) (err error) {
		if m, err = current(tx, then); err != nil {
			return err
		}
		if err := change(tx, &m); err != nil {
			return err
		}
		return state.Moves.Put(tx, m)
	})
	if err != nil {
		return then, err
	}
	return m, nil
}

// explain stores why a move waits.
func (w worker) explain(ctx context.Context, m cluster.Move, reason string) error {
	if now, err := current(w.Store.Latest(), m); err != nil || now.Reason == state.Clip(reason) {
		return err
	}
	_, err := w.change(ctx, m, func(_ store.Tx, m *cluster.Move) error { m.Reason = state.Clip(reason); return nil })
	return err
}

// fail ends a move without telling its nodes. It forgets the attempt, whose outcome is unknown.
func (w worker) fail(ctx context.Context, m cluster.Move, failure error) error {
	_, err := w.change(ctx, m, func(tx store.Tx, m *cluster.Move) error {
		m.Attempt = ""
		blame(m, failure)
		return errors.Join(stopDeparture(tx, *m), end(tx, m))
	})
	return err
}

func (w worker) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * cmp.Or(w.TimeScale, 1))
}

// await calls done at once and after changes of the store, until it returns true. It returns false
// if ctx ends first. pause is the least time between two calls.
func (w worker) await(ctx context.Context, pause time.Duration, done func(store.Reader) bool) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tables := []string{
		state.Moves.Name(), state.Nodes.Name(), state.Instances.Name(), state.Volumes.Name(), state.Snapshots.Name(),
		state.Backups.Name(), state.Restores.Name(), state.Services.Name(), state.Jobs.Name(),
	}
	for range w.Store.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: tables}) {
		if done(w.Store.Latest()) {
			return true
		}
		loop.Sleep(ctx, pause)
	}
	return false
}

// lookEvery bounds how often a worker rereads a move's resources in a busy cluster.
const lookEvery = 50 * time.Millisecond

func connected(r store.Reader, node string) bool {
	n, err := state.Nodes.Get(r, node)
	return err == nil && n.State != cluster.NodeMissing
}

// deadlines bound the steps that have no bound of their own. A node ends MoveCopy if the link
// stalls, and MoveFinish at the longest pause.
var deadlines = map[task.MoveStep]time.Duration{
	task.MoveExpect: time.Minute, task.MoveBegin: 10 * time.Minute, task.MoveList: time.Minute, task.MoveForget: time.Minute,
	task.MoveInstall: 10 * time.Minute, task.MoveDrop: 10 * time.Minute, task.MoveRelease: 10 * time.Minute, task.MoveDiscard: 10 * time.Minute,
}

// call runs one step on a node, once. It bypasses loop.Calls, because a queue would lengthen the
// pause, and most steps must not be repeated.
func (w worker) call(ctx context.Context, m cluster.Move, node string, step task.Move, report task.Report) (task.Result, error) {
	view := w.Store.Latest()
	if w.Tasks == nil {
		return task.Result{}, errNoTasks
	}
	if !connected(view, node) {
		return task.Result{}, notConnected(view, node)
	}
	if deadline := deadlines[step.Step]; deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deadline)
		defer cancel()
	}
	if step.Attempt = m.Attempt; report == nil {
		report = func(cluster.CopyProgress) {}
	}
	// Each step has its own key, so that a Release does not wait for a former leader's Copy.
	result, err := w.Tasks(ctx, node, task.Request{Key: m.Attempt + "/" + string(step.Step), Tenant: m.Tenant, Move: &step}, report)
	if task.IsInterrupted(err) {
		err = interrupted(err)
	}
	return result, cluster.Wrap(err, "node %s", nodeName(view, node))
}

var errNoTasks = errors.New("nodes cannot reach this controller; set controller.address in the cluster file")

func notConnected(r store.Reader, node string) error {
	return interrupted(task.Interrupted(fmt.Errorf("node %s is not connected", nodeName(r, node))))
}
