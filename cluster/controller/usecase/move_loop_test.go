package usecase

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// haul is a world whose three nodes carry moves out.
type haul struct {
	*world
	movers *fakeMovers
}

// inHaul runs a story with the containers a and b, which share the volume v1, and the VM vm.
// Afterwards all data must be whole, and nothing of a move may be left.
func inHaul(t *testing.T, seed uint64, story func(h haul)) {
	t.Helper()
	inSharingWorld(t, func(w *world) {
		h := haul{w, newFakeMovers(w.fake, seed)}
		w.tasks = h.movers.run
		w.keepDisks(cluster.StorageLocal)
		require.NoError(t, errors.Join(w.createSharers("a", 1, "v1+"), w.createSharers("b", 1, "v1+")))
		w.untilState(cluster.Active, 3)
		h.tick(0)
		story(h)
		h.settle()
	})
}

// tick lets time pass and instances write, and checks that all data has a whole copy.
func (h haul) tick(d time.Duration) {
	h.t.Helper()
	time.Sleep(d)
	h.fake.with(func() {
		h.movers.write()
		for id := range h.movers.written {
			i, isInstance := state.PeekInstance(h.db.Latest(), id)
			v, isVolume := state.PeekVolume(h.db.Latest(), h.tenant.ID, id)
			wanted := isInstance && i.Desired != cluster.WantDeleted || isVolume && v.State != cluster.VolumeDeleting
			if wanted && h.movers.holders(id) == nil {
				h.movers.problem("%s%s has no whole copy", i.Name, state.VolumeName(v))
			}
		}
		if len(h.fake.problems) > 0 {
			h.t.Fatal(h.fake.problems)
		}
	})
}

// unsettled describes the first thing that a move has left, or that has yet to follow one.
func (h haul) unsettled() (what string) {
	r := h.db.Latest()
	for m := range state.UnfinishedMoves(r) {
		return fmt.Sprintf("%+v", m)
	}
	h.fake.with(func() {
		misplaced := func(id, node string) bool {
			for other, data := range h.movers.data {
				if _, has := data[id]; h.movers.written[id] > 0 && has != (other == node) {
					return true
				}
			}
			return false
		}
		for key := range h.movers.records {
			what = fmt.Sprint("the record ", key)
		}
		for _, i := range h.instances() {
			var there fakeInstance
			if node := h.fake.nodes[i.Node]; node != nil && node.instances[i.ID] != nil {
				there = *node.instances[i.ID]
			}
			runs, marked := there.State == cluster.Active && !there.sealed, i.Departing || i.Drained || i.Resuming || i.Paused || i.Arriving != ""
			if marked || runs != (i.Desired == cluster.WantActive) || runs != (i.State == cluster.Active) || !i.State.Settled() || misplaced(i.ID, i.Node) {
				what = fmt.Sprintf("instance %+v, on its node %+v", i, there)
			}
		}
		for v := range state.Volumes.All(r) {
			if v.Arriving != "" || misplaced(v.ID, v.Node) {
				what = fmt.Sprintf("volume %+v", v)
			}
		}
	})
	return what
}

func (h haul) settle() {
	h.t.Helper()
	for deadline := time.Now().Add(10 * time.Minute); h.unsettled() != ""; h.tick(500 * time.Millisecond) {
		if time.Now().After(deadline) {
			h.t.Fatal("left: ", h.unsettled())
		}
	}
}

func (h haul) try(request move.Request) (m cluster.Move, err error) {
	err = h.c.update(h.ctx, func(tx store.Tx) (err error) { m, err = move.Begin(tx, h.c.overcommit, request); return err })
	return m, err
}

func (h haul) begin(instance string) cluster.Move {
	h.t.Helper()
	m, err := h.try(move.Request{Instance: h.instance(instance).ID})
	require.NoError(h.t, err)
	return m
}

func (h haul) cancel(m cluster.Move) error {
	return h.c.update(h.ctx, func(tx store.Tx) error { _, err := move.Cancel(tx, m.ID); return err })
}

// reach waits until a move is in a phase, and fails if it ends in another one.
func (h haul) reach(m cluster.Move, phase cluster.MovePhase) cluster.Move {
	h.t.Helper()
	h.until("the move is "+string(phase), func() bool {
		m, _ = state.Moves.Get(h.db.Latest(), m.ID)
		return m.Phase == phase || m.Phase.Ended()
	})
	if m.Phase != phase {
		h.t.Fatalf("the move is %s, want %s: %s", m.Phase, phase, m.Reason)
	}
	return m
}

func (h haul) onStep(hook func(node string, step task.Move) error) {
	h.fake.with(func() { h.movers.before = hook })
}

func (h haul) told(reason string) bool {
	for row := range state.Events.All(h.db.Latest()) {
		for event := range row.All {
			if event.Reason == reason {
				return true
			}
		}
	}
	return false
}

func TestMovesSurviveRandomHistories(t *testing.T) {
	require.Slow(t)
	outcomes := map[cluster.MovePhase]int{}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inHaul(t, seed, func(h haul) {
				random := rand.New(rand.NewPCG(seed, 2))
				h.fake.with(func() { h.movers.lossy = 0.04 })
				away := map[string]time.Time{}
				for range 150 {
					h.disturb(random, away)
					h.tick(time.Duration(random.IntN(1500)) * time.Millisecond)
				}
				h.fake.with(func() { h.movers.lossy = 0 })
				for node := range away {
					h.fake.reconnect(node)
				}
				h.settle()
				for m := range state.Moves.All(h.db.Latest()) {
					outcomes[m.Phase]++
				}
			})
		})
	}
	if t.Log(outcomes); outcomes[cluster.MoveDone] == 0 || outcomes[cluster.MoveCancelled] == 0 {
		t.Errorf("the histories have only these outcomes: %v", outcomes)
	}
}

// disturb does one random thing. away has the killed nodes, with the times of their return.
func (h haul) disturb(random *rand.Rand, away map[string]time.Time) {
	for _, node := range h.fake.order {
		if back, is := away[node]; is && time.Now().After(back) {
			h.fake.reconnect(node)
			delete(away, node)
		}
	}
	instances := h.instances()
	slices.SortFunc(instances, func(a, b cluster.Instance) int { return strings.Compare(a.Name, b.Name) })
	i, node := instances[random.IntN(len(instances))], h.fake.order[random.IntN(3)]
	var err error
	switch n := random.IntN(100); {
	case n < 25:
		_, err = h.try(move.Request{Instance: i.ID, To: []string{"", node}[n%2], Options: cluster.MoveOptions{Restart: n < 5}})
	case n < 29:
		if m, moving := state.MoveOf(h.db.Latest(), i.ID); moving {
			err = h.cancel(m)
		}
	case n < 33:
		h.restart()
	case n < 37 && away[node].IsZero():
		away[node] = time.Now().Add([]time.Duration{time.Second, 5 * time.Second, 40 * time.Second, 2 * time.Second}[n%4])
		h.movers.kill(node)
	case n < 40:
		_, err = h.c.StopInstance(h.ctx, h.tenant.ID, i.ID)
	case n < 50:
		_, err = h.c.StartInstance(h.ctx, h.tenant.ID, i.ID)
	case n < 52 && len(instances) > 3 && i.Kind != cluster.KindVM:
		_, err = h.c.DeleteInstance(h.ctx, h.tenant.ID, i.ID, false)
	case n < 55 && len(instances) < 5 && len(away) == 0:
		err = h.createSharers(fmt.Sprint("c", random.Uint32()), 1, "v1+")
	}
	if err != nil && !errors.Is(err, cluster.ErrConflict) {
		h.t.Fatal(err)
	}
}

func TestMoveTakesSharersAlongWithoutStrays(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		before := h.instance("b")
		m := h.reach(h.begin("a"), cluster.MoveCopying)
		h.until("progress", func() bool { m, _ = state.Moves.Get(h.db.Latest(), m.ID); return m.Progress.Done > 0 && m.Left > 0 })
		h.fake.with(func() {
			h.movers.command = func(f ssntp.Frame) {
				if f.Operand == ssntp.Delete || f.Operand == ssntp.Volume {
					t.Errorf("a node was sent %v", f.Operand)
				}
			}
		})
		m = h.reach(m, cluster.MoveDone)
		h.fake.with(func() {
			h.fake.tell(m.From, ssntp.InstanceState, payload.InstanceReport{Instance: before.ID, Generation: 1, State: cluster.Active})
		})
		h.tick(time.Minute)
		if b := h.instance("b"); b.Node != m.To || b.Generation != before.Generation+1 || h.expectMounts("v1", "a/v1+ b/v1+").Token == 0 {
			t.Errorf("b is %+v after the move %+v", b, m)
		}
		if !h.told("Moved") || !h.told("DataDiscarded") || h.told("StrayVolumes") {
			t.Error("want the events Moved and DataDiscarded, and none about strays")
		}
		if err := h.cancel(m); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("cancelling a finished move: %v", err)
		}
		m.Finished = time.Now().Add(time.Second - 24*time.Hour)
		require.NoError(t, h.c.update(h.ctx, func(tx store.Tx) error { return state.Moves.Put(tx, m) }))
		h.until("the move has expired", func() bool { return state.Moves.Len(h.db.Latest()) == 0 })
	})
}

func TestMoveDrainsABackendUnlessItIsLive(t *testing.T) {
	for _, restart := range []bool{false, true} {
		inHaul(t, 0, func(h haul) {
			h.applyUsers(user{name: "app", count: 1, edit: func(spec *cluster.WorkloadSpec) {
				spec.Kind, spec.Image, spec.Volumes = cluster.KindVM, "", []cluster.VolumeSpec{{SizeMiB: 8}}
			}})
			h.tick(time.Second)
			backend := h.instance("app-1")
			var sealed, started time.Time
			var dropped, droppedAtSeal bool
			h.onStep(func(_ string, step task.Move) error {
				if step.Step == task.MoveFinish {
					sealed, droppedAtSeal = time.Now(), dropped
				}
				return nil
			})
			h.fake.with(func() {
				h.movers.command = func(f ssntp.Frame) {
					if f.Operand == ssntp.Start {
						started = time.Now()
					}
				}
			})
			m, err := h.try(move.Request{Instance: backend.ID, Options: cluster.MoveOptions{Restart: restart}})
			require.NoError(t, err)
			begun := time.Now()
			h.until("the backend has moved", func() bool {
				candidates := len(h.balanced().Candidates)
				h.fake.with(func() { dropped = dropped || candidates == 0 })
				i := h.instance("app-1")
				if !restart && !i.Ready() {
					t.Fatalf("a live move made it unready: %+v", i)
				}
				return i.Node == m.To && i.State == cluster.Active && !i.Resuming && candidates == 1
			})
			h.fake.with(func() {
				// The bubble's clock moves only for timers: here the 5 ms of MoveInstall.
				if dropped != restart || droppedAtSeal != restart || started.Sub(sealed) != 5*time.Millisecond || sealed.Sub(begun) > 5*time.Second {
					t.Errorf("restart %t: dropped %t, at the seal %t; sealed after %s, and started %s later",
						restart, dropped, droppedAtSeal, sealed.Sub(begun), started.Sub(sealed))
				}
			})
			if h.instance("app-1").ID != backend.ID {
				t.Error("the service has replaced its instance")
			}
		})
	}
}

func TestMoveTriesAnotherChosenTarget(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		refusals, at := 1, task.MoveCopy
		h.onStep(func(_ string, step task.Move) error {
			if step.Step != at || refusals == 0 {
				return nil
			}
			refusals--
			return cluster.WithCause(errors.New("another CPU model"), cluster.CauseNotLive)
		})
		first := h.begin("vm")
		if m := h.reach(first, cluster.MoveDone); m.To == first.To || !m.Live {
			t.Errorf("the move is %+v", m)
		}
		h.settle()
		h.fake.with(func() { refusals, at = 2, task.MoveBegin })
		if m := h.reach(h.begin("vm"), cluster.MoveFailed); m.Cause != cluster.CauseNotLive || m.Attempts != 2 {
			t.Errorf("the move that no node takes live is %+v", m)
		}
	})
}

func TestMoveAvoidsATargetWithAnotherImage(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		var refused bool
		h.onStep(func(_ string, step task.Move) error {
			if step.Step != task.MoveCopy || refused {
				return nil
			}
			refused = true
			return cluster.WithCause(errors.New("another version of the image"), cluster.CauseNoNode)
		})
		first := h.begin("a")
		if m := h.reach(first, cluster.MoveDone); m.To == first.To {
			t.Errorf("the move is %+v", m)
		}
	})
}

func TestMoveReplacesAChosenTargetThatDies(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		first := h.reach(h.begin("a"), cluster.MoveCopying)
		h.fake.disconnect(first.To)
		if m := h.reach(first, cluster.MoveDone); m.To == first.To {
			t.Errorf("the move is %+v", m)
		}
		h.fake.reconnect(first.To)
	})
}

func TestMoveGivesUpAfterThreeInterruptions(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		h.onStep(func(_ string, step task.Move) error {
			if step.Step == task.MoveFinish {
				return errNoSession
			}
			return nil
		})
		if m := h.reach(h.begin("a"), cluster.MoveFailed); m.Cause != cluster.CauseInterrupted || m.Attempts != 3 || !h.told("MoveFailed") {
			t.Errorf("the move is %+v", m)
		}
	})
}

func (h haul) backUpWhileCopying(instance string) (cluster.Move, cluster.Backup) {
	m := h.reach(h.begin(instance), cluster.MoveCopying)
	return m, h.runBackup(instance)
}

func (h haul) runBackup(instance string) cluster.Backup {
	backup := cluster.Backup{ID: "b", Name: "nightly", Tenant: h.tenant.ID, State: cluster.CopyRunning, Subject: cluster.Subject{Instance: new(h.instance(instance))}}
	require.NoError(h.t, h.c.update(h.ctx, func(tx store.Tx) error { return state.Backups.Put(tx, backup) }))
	return backup
}

// The source holds a VM during the copy, so that backup is waiting for the move.
func TestMoveOfAVMOvertakesABackup(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		m, _ := h.backUpWhileCopying("vm")
		if m = h.reach(m, cluster.MoveDone); m.Attempts != 1 {
			t.Errorf("it took %d attempts", m.Attempts)
		}
	})
}

func TestMoveWaitsForABackup(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		m, backup := h.backUpWhileCopying("a")
		time.Sleep(5 * time.Minute)
		if m = h.reach(m, cluster.MovePending); m.Reason != "waiting for backup nightly" {
			t.Errorf("its reason is %q", m.Reason)
		}
		require.NoError(t, h.c.update(h.ctx, func(tx store.Tx) error { return state.Backups.Delete(tx, backup.ID) }))
		h.reach(m, cluster.MoveDone)
	})
}

func TestMoveIsRolledBackIfItsTargetCannotInstall(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		h.onStep(func(_ string, step task.Move) error {
			if step.Step == task.MoveInstall {
				return errors.New("the disk is read-only")
			}
			return nil
		})
		before := h.instance("vm")
		m := h.reach(h.begin("vm"), cluster.MoveFailed)
		if i := h.instance("vm"); i.Node != before.Node || i.Generation != before.Generation || !strings.Contains(m.Reason, "read-only") {
			t.Errorf("the VM is %+v after the move %+v", i, m)
		}
	})
}

func TestMoveIsRolledBackIfItsTargetIsLost(t *testing.T) {
	inHaul(t, 0, func(h haul) {
		h.onStep(func(node string, step task.Move) error {
			if step.Step == task.MoveInstall { // it installs, and never answers
				h.fake.nodes[node].connected = false
			}
			return nil
		})
		m := h.reach(h.begin("a"), cluster.MoveCommitted)
		h.tick(time.Second)
		h.movers.kill(m.To)
		h.until("the instances are missing", func() bool { return h.instance("a").State == cluster.Missing })
		require.NoError(t, move.RollBackLost(h.ctx, h.db, m.To))
		h.reach(m, cluster.MoveFailed)
		h.until("they run on the source", func() bool { i := h.instance("a"); return i.State == cluster.Active && i.Node == m.From })
		h.tick(time.Second)
		h.fake.with(func() { // a real node has its own data collected by package snapshot
			for _, id := range m.Instances {
				delete(h.movers.data[m.To], id)
			}
		})
		h.fake.reconnect(m.To)
	})
}

func TestMoveEndsWhileItsSourceIsAway(t *testing.T) {
	for step, want := range map[task.MoveStep]cluster.MovePhase{task.MoveFinish: cluster.MoveFailed, task.MoveInstall: cluster.MoveDone} {
		inHaul(t, 0, func(h haul) {
			m := h.begin("a")
			h.onStep(func(_ string, next task.Move) error {
				if next.Step == step {
					h.fake.nodes[m.From].connected = false
					h.fake.tell(h.fake.id.String(), ssntp.NodeDisconnected, payload.NodeDisconnected{Node: m.From})
				}
				return nil
			})
			h.reach(m, want)
			h.fake.reconnect(m.From) // it is still sealed
		})
	}
}

func TestAnyNodeVMFailsOverDuringItsMove(t *testing.T) {
	for _, phase := range []cluster.MovePhase{cluster.MovePending, cluster.MoveCopying} {
		inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
			h := haul{w, newFakeMovers(w.fake, 0)}
			w.tasks = h.movers.run
			w.restart()
			time.Sleep(time.Minute)
			if phase == cluster.MovePending {
				h.runBackup("vm")
			}
			m := h.reach(h.begin("vm"), phase)
			w.cutOff(vm.Node)
			cut := time.Now()
			w.untilMoved(vm)
			if h.reach(m, cluster.MoveFailed); time.Since(cut) > time.Minute {
				t.Errorf("%s: the failover took %s", phase, time.Since(cut))
			}
		})
	}
}

func TestEvacuationReplacesAnInstanceWhoseMoveHasEnded(t *testing.T) {
	inWorld(t, func(w *world) {
		spec := containerSpec()
		spec.Drain = cluster.StartFirst
		w.containers(spec, "web")
		web := w.instance("web")
		m := cluster.Move{ID: "m", Tenant: web.Tenant, From: web.Node, To: w.readyNode(2), Phase: cluster.MovePending, Instances: []string{web.ID}}
		w.write(func(tx store.Tx) error { return state.Moves.Put(tx, m) })
		_, err := w.c.EvacuateNode(w.ctx, web.Node, false)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		w.endMove(m, cluster.MoveCancelled, "")
		w.until("the node is empty", func() bool { return len(w.heldBy(web.Node)) == 0 })
	})
}
