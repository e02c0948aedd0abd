package usecase

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// heldBy are the tenants' instances and CNCIs that are recorded on a node.
func (w *world) heldBy(node string) (found []cluster.Instance) {
	w.t.Helper()
	r := reader(w)
	for i := range state.Instances.By(r, state.ByNode, node) {
		found = append(found, i)
	}
	return found
}

func (w *world) evacuate(node string, lost bool) {
	w.t.Helper()
	if _, err := w.c.EvacuateNode(w.ctx, node, lost); err != nil {
		w.t.Fatal(err)
	}
}

func TestEvacuationMovesEverything(t *testing.T) {
	inWorld(t, func(w *world) {
		first, second := w.fake.order[0], w.fake.addNode(2)
		before := map[string]cluster.Instance{}
		for _, i := range w.create(6, "web") {
			before[i.ID] = i
		}
		w.untilState(cluster.Active, 6)
		if _, err := w.c.StopInstance(w.ctx, w.tenant.ID, "web-1"); err != nil {
			t.Fatal(err)
		}
		w.untilState(cluster.Stopped, 1)
		// each in turn: everything moves at least once
		for _, node := range []string{first, second} {
			w.evacuate(node, false)
			w.until("the node is empty", func() bool { return len(w.heldBy(node)) == 0 })
			w.untilState(cluster.Active, 5)
			w.checkNeighbours() // nobody sends to where they were
			if n, err := w.c.Node(w.ctx, node); err != nil || n.State != cluster.NodeMaintenance || !n.Evacuated {
				t.Errorf("the empty node is %+v, %v", n, err)
			}
			w.restart() // a new controller knows of it, too
			if _, err := w.c.RestoreNode(w.ctx, node); err != nil {
				t.Fatal(err)
			}
			w.until("the node is ready", func() bool { n, err := w.c.Node(w.ctx, node); return err == nil && n.State == cluster.NodeReady })
		}
		for _, now := range w.instances() {
			then := before[now.ID]
			if now.Name != then.Name || now.MAC != then.MAC || now.Addresses[0] != then.Addresses[0] {
				t.Errorf("%s was %s %s and is %s %s", now.ID, then.Name, then.MAC, now.Name, now.MAC)
			}
			if now.State == cluster.Stopped && now.Node != "" {
				t.Errorf("%s is stopped and still on %s", now.Name, now.Node)
			}
		}
		if _, err := w.c.StartInstance(w.ctx, w.tenant.ID, "web-1"); err != nil {
			t.Fatal(err)
		}
		w.untilState(cluster.Active, 6)
	})
}

// A node is told again within seconds that it is evacuated, or that it is not any more, when the
// first word or its answer was lost, and when there was no way to tell it.
func TestMaintenanceIsToldAgain(t *testing.T) {
	for name, lost := range map[string]ssntp.Operand{
		"evacuate": ssntp.Evacuate, "restore": ssntp.Restore, "in maintenance": ssntp.Maintenance, "ready": ssntp.Ready, "the link": 0,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node, dropped := w.fake.order[0], 0
				becomes := func(state cluster.NodeState) {
					w.until("the node "+string(state), func() bool { n, err := w.c.Node(w.ctx, node); return err == nil && n.State == state })
				}
				becomes(cluster.NodeReady)
				w.fake.with(func() {
					w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
						if f.Operand == lost {
							dropped++
						}
						return f.Operand == lost && dropped == 1
					}
				})
				begun := time.Now()
				w.evacuate(node, false)
				becomes(cluster.NodeMaintenance)
				if lost == 0 {
					w.r.Disconnected(w.ctx, errors.New("gone"))
				}
				if _, err := w.c.RestoreNode(w.ctx, node); err != nil {
					t.Fatal(err)
				}
				if lost == 0 {
					synctest.Wait()
					w.r.Connected(w.ctx, ssntp.Identity{}, true)
				}
				becomes(cluster.NodeReady)
				if took := time.Since(begun); took > 10*time.Second || dropped == 0 && lost != 0 {
					t.Errorf("it took %v, and %d were told", took, dropped)
				}
			})
		})
	}
}

func TestEvacuationSurvivesItsController(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.fake.order[0]
		w.create(4, "web")
		w.untilState(cluster.Active, 4)
		w.fake.addNode(2)
		w.until("the second is ready", func() bool { n, _ := w.c.Nodes(w.ctx); return len(n) == 2 && n[1].State == cluster.NodeReady })
		w.evacuate(first, false)
		w.restart()
		w.until("the node is empty", func() bool { return len(w.heldBy(first)) == 0 })
		w.untilState(cluster.Active, 4)
	})
}

func TestEvacuationRefuses(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.fake.order[0]
		w.create(1, "web")
		w.untilState(cluster.Active, 1)
		refused := func(what string, err, class error) {
			t.Helper()
			if !errors.Is(err, class) {
				t.Errorf("%s: %v, want %v", what, err, class)
			}
		}
		_, err := w.c.EvacuateNode(w.ctx, first, false)
		refused("nowhere to go", err, cluster.ErrConflict)
		_, err = w.c.EvacuateNode(w.ctx, first, true)
		refused("lost but connected", err, cluster.ErrConflict)
		_, err = w.c.EvacuateNode(w.ctx, "nobody", false)
		refused("unknown", err, cluster.ErrNotFound)
		w.fake.addNode(2)
		w.until("the second is ready", func() bool { n, _ := w.c.Nodes(w.ctx); return len(n) == 2 && n[1].State == cluster.NodeReady })
		refused("delete of a connected one", w.c.DeleteNode(w.ctx, first), cluster.ErrConflict)
		w.fake.disconnect(first)
		w.untilState(cluster.Missing, 1)
		_, err = w.c.EvacuateNode(w.ctx, first, false)
		refused("not connected", err, cluster.ErrConflict)
		refused("delete of one with instances", w.c.DeleteNode(w.ctx, first), cluster.ErrConflict)
		w.fake.reconnect(first)
		w.untilState(cluster.Active, 1)
	})
}

func TestLostNodeIsReplaced(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.fake.order[0]
		w.create(3, "web")
		w.untilState(cluster.Active, 3)
		second := w.fake.addNode(2)
		w.fake.disconnect(first)
		w.untilState(cluster.Missing, 3)
		relic := map[string]*fakeInstance{}
		w.fake.with(func() { // its power has failed
			for id, i := range w.fake.nodes[first].instances {
				relic[id] = i
			}
			clear(w.fake.nodes[first].instances)
			clear(w.fake.agents)
		})
		w.evacuate(first, true)
		w.untilState(cluster.Active, 3)
		for _, i := range w.instances() {
			if i.Node != second {
				t.Errorf("%s is on %s", i.Name, i.Node)
			}
		}
		// it was a failure of the network after all
		w.fake.with(func() { w.fake.nodes[first].instances = relic })
		w.fake.reconnect(first)
		w.until("the copies of before are deleted", func() bool {
			left := 0
			w.fake.with(func() { left = len(w.fake.nodes[first].instances) })
			return left == 0
		})
		w.until("it takes nothing new", func() bool { n, err := w.c.Node(w.ctx, first); return err == nil && n.State == cluster.NodeMaintenance })
		w.untilState(cluster.Active, 3)
		w.fake.disconnect(first)
		w.until("it can be forgotten", func() bool { return w.c.DeleteNode(w.ctx, first) == nil })
		if _, err := w.c.Node(w.ctx, first); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("the deleted node is there: %v", err)
		}
	})
}

// An evacuated node may be powered off for its repair. Only --lost gives up its data.
func TestEvacuatedNodeIsLostOnlyOnRequest(t *testing.T) {
	inWorld(t, func(w *world) {
		v := w.unattachedVolume()
		w.keep(v.Node, v.ID)
		w.keepDisks(cluster.StorageLocal)
		w.untilNode(w.fake.addNode(2), cluster.NodeReady)
		expect := func(when string, lost bool) {
			w.untilNode(v.Node, cluster.NodeMissing)
			w.restart()
			time.Sleep(time.Hour)
			if got := state.NodeGone(w.c.store.Latest(), v.Node); got != lost {
				t.Errorf("%s, the node is lost: %t", when, got)
			}
		}
		w.evacuate(v.Node, false)
		w.fake.disconnect(v.Node)
		w.fake.with(func() { clear(w.fake.nodes[v.Node].instances) })
		expect("after it was powered off", false)
		if n, err := w.c.EvacuateNode(w.ctx, v.Node, true); err != nil || n.Reason == "" || n.Instances > 0 || len(n.Staying) > 0 {
			t.Errorf("--lost returns %+v, %v", n, err)
		}
		expect("after --lost", true)
		w.fake.reconnect(v.Node)
		w.untilNode(v.Node, cluster.NodeMaintenance)
		w.fake.disconnect(v.Node)
		expect("after it has returned and left again", false)
	})
}

// TestNodeThatComesBackKeepsWhatItStillHas: nobody would tell it to delete what is taken from it
// after it has said what it has.
func TestNodeThatComesBackKeepsWhatItStillHas(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.fake.order[0]
		w.create(2, "web")
		w.untilState(cluster.Active, 2)
		w.fake.addNode(2)
		// as if it had come back since its loss was judged
		if _, err := lostnode.Abandon(w.ctx, w.c.store, first, false); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("%v, want a conflict", err)
		}
		w.untilState(cluster.Active, 2)
		for _, i := range w.instances() {
			if i.Node != first || i.Generation != 1 {
				t.Errorf("%s is on %s, generation %d", i.Name, i.Node, i.Generation)
			}
		}
	})
}

// A node refuses a start in the same way whether it is in maintenance or remembers a later delete.
func TestStartThatMaintenanceRefusesKeepsItsGeneration(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.containers(containerSpec(), "db")
		w.stopAndWait("db")
		w.reportImageVolumes("db", cluster.HasImageVolumes)
		w.untilNode(w.fake.addNode(2), cluster.NodeReady)
		w.evacuate(node, false)
		w.untilNode(node, cluster.NodeMaintenance)
		id := w.instances()[0].ID
		w.fake.with(func() {
			delete(w.fake.nodes[node].instances, id)
			w.fake.nodes[node].graves[id] = 10
		})
		started, err := w.c.StartInstance(w.ctx, w.tenant.ID, id)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		if i := w.instances()[0]; i.Generation != started.Generation {
			t.Errorf("generation %d has become %d", started.Generation, i.Generation)
		}
		_, err = w.c.RestoreNode(w.ctx, node)
		require.NoError(t, err)
		w.untilState(cluster.Active, 1)
	})
}
