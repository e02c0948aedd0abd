package usecase

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// These tests run the evacuation's loop without that of moves, and end the moves themselves.

func (w *world) evacuateWithData(node string) cluster.Node {
	w.t.Helper()
	n, err := w.c.Evacuate(w.ctx, node, Evacuation{WithData: true})
	require.NoError(w.t, err)
	return n
}

func (w *world) openMoves() []cluster.Move {
	return slices.Collect(state.UnfinishedMoves(w.db.Latest()))
}

func (w *world) nextMove() cluster.Move {
	w.t.Helper()
	w.until("a move begins", func() bool { return len(w.openMoves()) > 0 })
	return w.openMoves()[0]
}

func (w *world) endMove(m cluster.Move, phase cluster.MovePhase, cause cluster.Cause) {
	m.Phase, m.Cause, m.Reason, m.Finished = phase, cause, "the test says so", time.Now()
	w.write(func(tx store.Tx) error { return state.Moves.Put(tx, m) })
}

func (w *world) readyNode(n int) string {
	id := w.fake.addNode(n)
	w.untilNode(id, cluster.NodeReady)
	return id
}

func TestEvacuationWithDataLeavesDataToMoves(t *testing.T) {
	together, startFirst := containerSpec(), containerSpec()
	together.Requirements.Together, startFirst.Drain = "app", cluster.StartFirst
	withVolume := func(spec cluster.WorkloadSpec, names ...string) func(*world) {
		return func(w *world) { w.containers(spec, names...); w.reportImageVolumes("db", cluster.HasImageVolumes) }
	}
	for name, prepare := range map[string]func(*world){
		"running VM":  func(w *world) { w.machine() },
		"stopped VM":  func(w *world) { w.machine(); w.stopAndWait("vm") },
		"group":       withVolume(together, "db", "web"),
		"start-first": withVolume(startFirst, "db"),
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node := w.fake.order[0]
				prepare(w)
				held := len(w.instances())
				w.create(1, "stateless")
				w.until("it runs", func() bool { return w.instance("stateless").State == cluster.Active })
				stateless := w.instance("stateless")
				w.readyNode(2)
				if n := w.evacuateWithData(node); len(n.Staying) > 0 || n.Remaining.Items != held {
					t.Errorf("the node is %+v", n)
				}
				w.untilMoved(stateless)
				w.restart()
				time.Sleep(time.Hour)
				moves := w.openMoves()
				if len(moves) != 1 || len(moves[0].Instances) != held || len(w.heldBy(node)) != held || len(w.instances()) != held+1 {
					t.Fatalf("the moves are %+v, and the instances %+v", moves, w.instances())
				}
				n, err := w.c.RestoreNode(w.ctx, node)
				m, _ := state.Moves.Get(w.db.Latest(), moves[0].ID)
				if err != nil || n.WithData || !m.Withdrawn || !m.Cancelling && m.Phase != cluster.MoveCancelled {
					t.Errorf("after the restore, the node is %+v, and the move %+v: %v", n, m, err)
				}
			})
		})
	}
}

func TestEvacuationRetriesElsewhere(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.unattachedVolume().Node
		w.readyNode(2)
		w.readyNode(3)
		w.evacuateWithData(node)
		first := w.nextMove()
		w.endMove(first, cluster.MoveFailed, cluster.CauseInterrupted)
		time.Sleep(time.Minute)
		n, err := w.c.Node(w.ctx, node)
		if err != nil || len(w.openMoves()) > 0 || n.Remaining.Items != 0 || len(n.Staying) != 1 || n.Staying[0].Noun != "volume" {
			t.Fatalf("after a failure, the node is %+v, %v", n, err)
		}
		second := w.nextMove()
		if second.To == first.To {
			t.Error("the retry has the same target")
		}
		w.endMove(second, cluster.MoveCancelled, "")
		time.Sleep(12 * time.Hour)
		if moves := w.openMoves(); len(moves) > 0 {
			t.Fatalf("an operator's cancellation is overruled by %+v", moves)
		}
		repeated := time.Now()
		w.evacuateWithData(node)
		if w.nextMove(); time.Since(repeated) > time.Second {
			t.Errorf("the repeated request has waited for %s", time.Since(repeated))
		}
	})
}

func TestVMInCephRestartsIfNotLive(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
		w.evacuateWithData(vm.Node)
		m := w.nextMove()
		time.Sleep(time.Minute)
		if now := w.instance(vm.ID); now.Generation != vm.Generation || now.State != cluster.Active {
			t.Fatalf("during its move, the VM is %+v", now)
		}
		w.endMove(m, cluster.MoveFailed, cluster.CauseNotLive)
		w.untilMoved(vm)
	})
}

func TestEvacuationWithDataRefusesBadRequests(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.untilNode(node, cluster.NodeReady)
		for _, how := range []Evacuation{
			{WithData: true, DiscardData: true},
			{WithData: true, Lost: true},
			{Options: cluster.MoveOptions{Bandwidth: 1 << 20}},
			{WithData: true, Options: cluster.MoveOptions{MaxPause: -1}},
		} {
			if _, err := w.c.Evacuate(w.ctx, node, how); !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("%+v: %v", how, err)
			}
		}
	})
}

func TestLeaveWithData(t *testing.T) {
	inWorld(t, func(w *world) {
		v := w.unattachedVolume()
		node := v.Node
		w.create(1, "scratch")
		w.untilState(cluster.Active, 1)
		w.stopAndWait("scratch")
		leave := func(retry bool, refusal string) cluster.Node {
			t.Helper()
			n, _, err := w.c.Leave(w.ctx, node, Departure{WithData: true, Retry: retry})
			if refused := refusal != ""; (err != nil) != refused || n.Evacuated == refused || refused && !strings.Contains(err.Error(), refusal) {
				t.Fatalf("evacuated: %t, %v", n.Evacuated, err)
			}
			return n
		}
		leave(true, "no other node")
		w.readyNode(2)

		leave(true, "")
		w.endMove(w.nextMove(), cluster.MoveFailed, cluster.CauseInterrupted)
		leave(false, "volume data cannot leave")
		w.untilNode(node, cluster.NodeReady)
		time.Sleep(time.Second) // the fake clock must tell the failure from the next request

		leave(true, "")
		m := w.nextMove()
		leave(true, "") // as after an interruption
		m.Phase, v.Node = cluster.MoveCommitted, m.To
		w.write(func(tx store.Tx) error { return errors.Join(state.Moves.Put(tx, m), state.Volumes.Put(tx, v)) })
		w.until("the instances have left", func() bool { return !occupied(w.db.Latest(), node) })
		if n := leave(false, ""); n.Remaining.Items != 1 || len(w.openMoves()) != 1 {
			t.Errorf("while it has the source's copy, the node is %+v", n)
		}
		w.endMove(m, cluster.MoveDone, "")
		if n := leave(false, ""); n.Remaining.Items != 0 {
			t.Errorf("the empty node is %+v", n)
		}
		w.fake.disconnect(node)
		w.untilNode(node, cluster.NodeMissing)
		if _, gone, err := w.c.Leave(w.ctx, node, Departure{}); !gone || err != nil {
			t.Errorf("gone: %t, %v", gone, err)
		}
	})
}
