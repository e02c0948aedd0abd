package service

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// beginMove plays an evacuation that asks for an instance's turn.
func (w *world) beginMove(i cluster.Instance) (granted bool) {
	w.Helper()
	w.must(func(tx store.Tx) (err error) {
		if granted, err = TakeTurn(tx, i.Service, []string{i.ID}); !granted || err != nil {
			return err
		}
		return state.Moves.Add(tx, cluster.Move{ID: uuid.NewString(), Tenant: tenant, Instances: []string{i.ID}, Phase: cluster.MoveCopying})
	})
	return granted
}

func (w *world) endMoves() {
	for m := range state.UnfinishedMoves(w.db.Latest()) {
		edit(w, state.Moves.Table, m.ID, func(m *cluster.Move) { m.Phase, m.Finished = cluster.MoveDone, time.Now() })
	}
}

// available counts the instances that would serve if every move stopped its own now.
func (w *world) available() (n int) {
	for _, i := range w.instances() {
		if _, moving := state.MoveOf(w.db.Latest(), i.ID); i.Ready() && !moving {
			n++
		}
	}
	return n
}

// Whatever happens around them, neither a move nor a plan takes a second instance out of service.
func TestMovesKeepTheGuarantees(t *testing.T) {
	var granted, refused int
	for seed := range uint64(9) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				random, count := rand.New(rand.NewPCG(seed, 0)), 1+int(seed%3)
				w.deploy(cluster.RolloutComplete, container("postgres", cluster.StopFirst), count)
				for range 100 {
					all, before := w.instances(), w.available()
					i := all[random.IntN(len(all))]
					moves := len(slices.Collect(state.UnfinishedMoves(w.db.Latest())))
					switch choice := random.IntN(24); {
					case choice == 0:
						w.rotate()
					case choice == 1:
						w.sick[i.Name] = true
					case choice < 5:
						clear(w.sick)
					case choice < 7:
						w.endMoves()
					case choice < 14:
						if _, moving := state.MoveOf(w.db.Latest(), i.ID); moving {
							break
						}
						if !w.beginMove(i) {
							refused++
						} else if granted++; moves > 0 || w.service().Rollout.Active() {
							w.Fatalf("%s moves beside %d moves, and the update is %s", i.Name, moves, w.service().Rollout.State)
						}
					}
					w.plan()
					if now := w.available(); now < min(before, count-1) {
						w.Fatalf("%d of %d instances are available, after %d: %s", now, count, before, w.summary())
					}
					time.Sleep(time.Second)
					for _, i := range w.instances() {
						w.must(func(tx store.Tx) error { return w.step(tx, i) })
					}
				}
			})
		})
	}
	if granted == 0 || refused == 0 {
		t.Errorf("%d turns were granted and %d refused, so the sequences prove nothing", granted, refused)
	}
}

// An update cannot replace an instance whose volume is on an evacuated node, so the move goes
// first, however long it takes.
func TestUpdateThatReplacesWaitsForTheMove(t *testing.T) {
	inWorld(t, func(w *world) {
		volume := cluster.VolumeSpec{Target: "/db", SizeMiB: 100}
		w.deploy(cluster.RolloutComplete, container("postgres", cluster.StopFirst, volume), 1)
		old := w.instance("web-1")
		putOn := func(node string) {
			edit(w, state.Instances.Table, old.ID, func(i *cluster.Instance) { i.Node = node })
			for v := range state.Volumes.By(w.db.Latest(), state.ByInstance, old.ID) {
				edit(w, state.Volumes.Table, v.ID, func(v *cluster.Volume) { v.Node, v.Made = node, true })
			}
		}
		putOn("a")
		w.setNode("a", cluster.NodeMaintenance)
		edit(w, state.Nodes, "a", func(n *cluster.Node) { n.WithData = true })
		w.ok(w.put(container("postgres:2", cluster.StopFirst, volume), 1))
		if w.run(1); w.service().Obstacle.Reason == "" || !w.beginMove(old) {
			w.Fatalf("the update has the obstacle %q, and the move does not get its turn", w.service().Obstacle.Reason)
		}
		w.run(60)
		turn := TurnOf(w.db.Latest(), w.service(), []string{old.ID}, time.Now())
		if s := w.service(); turn != (Turn{}) || s.Rollout.State != cluster.RolloutUpdating {
			w.Fatalf("during the move, its turn is %+v, and the update %+v", turn, s.Rollout)
		}
		putOn("b")
		w.endMoves()
		if w.settle(cluster.RolloutComplete); w.instance("web-1").ID == old.ID {
			w.Error("the instance was not replaced")
		}
	})
}

func TestTurnWaitsForReadyInstances(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(cluster.RolloutComplete, container("postgres", cluster.StopFirst), 2)
		turn := func(name string) Turn {
			return TurnOf(w.db.Latest(), w.service(), []string{w.instance(name).ID}, time.Now())
		}
		edit(w, state.Instances.Table, w.instance("web-2").ID, func(i *cluster.Instance) { i.Probe.Status = cluster.HealthFailed })
		if ready, unready := turn("web-1"), turn("web-2"); !ready.Overdue.After(time.Now()) || unready != (Turn{}) {
			w.Errorf("the ready instance gets %+v, and the unready one %+v", ready, unready)
		}
		edit(w, state.Instances.Table, w.instance("web-2").ID, func(i *cluster.Instance) { i.Desired = cluster.WantStopped })
		if !w.beginMove(w.instance("web-1")) {
			w.Error("an instance that a user has stopped holds up the other")
		}
		if next := turn("web-2"); next.Obstacle == "" || !next.Overdue.IsZero() {
			w.Errorf("beside a move, the turn is %+v", next)
		}
	})
}
