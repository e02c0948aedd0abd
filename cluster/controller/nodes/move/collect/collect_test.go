package collect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const source, target, installedToken = "source", "target", 5

// What a node has of the attempt.
const (
	sealed    = "sealed"
	staged    = "staged"
	installed = "installed"
	settled   = "settled" // the data, without a record
	nothing   = "nothing"
)

// world has one attempt, which moves an instance, a volume and a snapshot. The test plays both
// nodes, which check that a whole copy always exists and that only one may run.
type world struct {
	*testing.T
	db *store.DB

	mu    sync.Mutex
	has   map[string]string // by node
	calls int
	fault func() bool // interrupts a task before or after its effect
}

func inWorld(t *testing.T, onSource, onTarget string, story func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{T: t, db: db, has: map[string]string{source: onSource, target: onTarget}, fault: func() bool { return false }}
		w.setNode(source, cluster.NodeReady, false)
		w.setNode(target, cluster.NodeReady, false)
		w.place(source, 0)
		story(w)
	})
}

func (w *world) write(change func(store.Tx) error) {
	w.Helper()
	looptest.Write(w, w.db, change)
}

func (w *world) setNode(id string, condition cluster.NodeState, evacuated bool) {
	w.write(func(tx store.Tx) error {
		return state.Nodes.Put(tx, cluster.Node{ID: id, State: condition, Evacuated: evacuated, Features: cluster.Features()})
	})
}

func (w *world) place(node string, token uint64) {
	w.write(func(tx store.Tx) error {
		return errors.Join(
			state.Instances.Put(tx, cluster.Instance{ID: "i", Node: node, Generation: 1, State: cluster.Active, Desired: cluster.WantActive}),
			state.Volumes.Put(tx, cluster.Volume{ID: "v", Node: node, Token: token, Made: true}),
			state.Snapshots.Put(tx, cluster.Snapshot{ID: "s", Node: node, State: cluster.CopyReady}))
	})
}

func (w *world) setMove(phase cluster.MovePhase) {
	w.write(func(tx store.Tx) error {
		return state.Moves.Put(tx, cluster.Move{ID: "m", Attempt: "a", From: source, To: target, Phase: phase})
	})
}

// lead runs the loop until stop is called.
func (w *world) lead() (stop func()) {
	return looptest.Lead(w, loop.Env{Store: w.db, Tasks: w.run}, Run)
}

func (w *world) run(_ context.Context, node string, request task.Request, _ task.Report) (result task.Result, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	broken := task.Interrupted(errors.New("the stream broke"))
	if w.calls++; w.fault() {
		return result, broken
	}
	owner := state.Volumes.Peek(w.db.Latest(), "v").Node
	switch has, step := w.has[node], request.Move.Step; {
	case step == task.MoveList && has != settled && has != nothing:
		a := task.Attempt{ID: "a", From: source, To: target, Instances: []string{"i"}, Volumes: []string{"v"}, Snapshots: []string{"s"}}
		if has == installed {
			a.Installed, a.Tokens = true, map[string]uint64{"v": installedToken}
		}
		result.Attempts = []task.Attempt{a}
	case step == task.MoveDiscard && has == staged:
		w.has[node] = nothing
	case step == task.MoveDiscard:
		result.Installed = has == installed
	case step == task.MoveForget && has == installed, step == task.MoveRelease && has == sealed:
		if w.has[node] = settled; step == task.MoveRelease && owner != source {
			w.Errorf("the source resumes the moveSet of node %s", owner)
		}
	case step == task.MoveDrop && has == sealed:
		if w.has[node] = nothing; owner == source || w.has[target] != installed {
			w.Errorf("the source drops the moveSet of node %s, and the target has %s", owner, w.has[target])
		}
	}
	if w.fault() {
		return task.Result{}, broken
	}
	return result, nil
}

// expect lets time pass, and compares what the nodes have, and the node of all three rows.
func (w *world) expect(onSource, onTarget, owner string) {
	w.Helper()
	time.Sleep(10 * time.Minute)
	w.mu.Lock()
	defer w.mu.Unlock()
	view := w.db.Latest()
	nodes := []string{state.Instances.Peek(view, "i").Node, state.Volumes.Peek(view, "v").Node, state.Snapshots.Peek(view, "s").Node}
	if !maps.Equal(w.has, map[string]string{source: onSource, target: onTarget}) || !slices.Equal(nodes, []string{owner, owner, owner}) {
		w.Fatalf("nodes have %v, and the rows name %v; want %s, %s and %s", w.has, nodes, onSource, onTarget, owner)
	}
}

func TestAttemptsAreSettledDespiteFaults(t *testing.T) {
	for name, c := range map[string]struct {
		source, target string
		prepare        func(*world)
		want           [3]string
	}{
		"never committed":         {sealed, staged, func(*world) {}, [3]string{settled, nothing, source}},
		"left on the target":      {settled, staged, func(w *world) { w.setMove(cluster.MoveCancelled) }, [3]string{settled, nothing, source}},
		"missed by the store":     {sealed, installed, func(*world) {}, [3]string{nothing, settled, target}},
		"done without the source": {sealed, installed, func(w *world) { w.place(target, installedToken) }, [3]string{nothing, settled, target}},
		"only not forgotten":      {nothing, installed, func(w *world) { w.place(target, installedToken) }, [3]string{nothing, settled, target}},
		"rolled back, by its row": {sealed, installed, func(w *world) { w.setMove(cluster.MoveFailed) }, [3]string{settled, settled, source}},
		"rolled back, by tokens":  {sealed, installed, func(w *world) { w.place(source, installedToken+1) }, [3]string{settled, settled, source}},
		"owned by a move":         {sealed, staged, func(w *world) { w.setMove(cluster.MoveCommitted) }, [3]string{sealed, staged, source}},
		"running elsewhere":       {sealed, nothing, func(w *world) { w.place("third", 0) }, [3]string{sealed, nothing, "third"}},
	} {
		for seed := range uint64(10) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				inWorld(t, c.source, c.target, func(w *world) {
					c.prepare(w)
					random, faults := rand.New(rand.NewPCG(seed, 0)), int(seed)
					w.fault = func() bool { faults--; return faults >= 0 && random.IntN(2) == 0 }
					stop := w.lead()
					time.Sleep(time.Duration(seed) * 20 * time.Millisecond)
					stop()
					defer w.lead()()
					w.expect(c.want[0], c.want[1], c.want[2])
				})
			})
		}
	}
}

func TestFollowedMoveSetStartsWithTheInstalledTokens(t *testing.T) {
	inWorld(t, sealed, installed, func(w *world) {
		defer w.lead()()
		w.expect(nothing, settled, target)
		i, v := state.Instances.Peek(w.db.Latest(), "i"), state.Volumes.Peek(w.db.Latest(), "v")
		if i.State != cluster.Scheduled || i.Generation != 2 || v.Token != installedToken {
			t.Errorf("the instance is %s in generation %d, and the token is %d", i.State, i.Generation, v.Token)
		}
	})
}

func TestSourceWaitsForTheTargetUnlessTheStoreKnows(t *testing.T) {
	for name, resolve := range map[string]func(*world){
		"the target is marked as lost": func(w *world) { w.setNode(target, cluster.NodeMissing, true) },
		"the store is settled without the target": func(w *world) {
			w.write(func(tx store.Tx) error {
				return errors.Join(state.Unsettle(tx, source), state.Nodes.Delete(tx, target))
			})
			w.expect(sealed, staged, source)
			w.write(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
		},
		"the move was cancelled": func(w *world) {
			w.setNode(source, cluster.NodeMissing, false)
			w.setMove(cluster.MoveCancelled)
			time.Sleep(time.Second)
			w.setNode(source, cluster.NodeReady, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, sealed, staged, func(w *world) {
				w.setNode(target, cluster.NodeMissing, false)
				defer w.lead()()
				w.expect(sealed, staged, source)
				resolve(w)
				w.expect(settled, staged, source)
			})
		})
	}
}

func TestNodesAreListedOnlyWithCause(t *testing.T) {
	inWorld(t, settled, nothing, func(w *world) {
		w.write(func(tx store.Tx) error { return state.Nodes.Put(tx, cluster.Node{ID: "old", State: cluster.NodeReady}) })
		defer w.lead()()
		for _, step := range []struct {
			what  string
			do    func()
			lists int
		}{
			{"the term begins", func() {}, 2},
			{"a node is full", func() { w.setNode(source, cluster.NodeFull, false) }, 0},
			{"a node is missing", func() { w.setNode(source, cluster.NodeMissing, false) }, 0},
			{"it returns", func() { w.setNode(source, cluster.NodeReady, false) }, 1},
			{"a move copies", func() { w.setMove(cluster.MoveCopying) }, 0},
			{"it is deleted with its tenant", func() { w.write(func(tx store.Tx) error { return state.Moves.Delete(tx, "m") }) }, 2},
		} {
			step.do()
			time.Sleep(24 * time.Hour)
			w.mu.Lock()
			if w.calls != step.lists {
				t.Errorf("%s: %d tasks, want %d", step.what, w.calls, step.lists)
			}
			w.calls = 0
			w.mu.Unlock()
		}
	})
}
