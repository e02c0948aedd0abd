package usecase

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

func (w *world) untilNode(id string, state cluster.NodeState) {
	w.t.Helper()
	w.until("node "+string(state), func() bool {
		n, err := w.c.Node(w.ctx, id)
		return err == nil && n.State == state
	})
}

func (w *world) stopAndWait(name string) {
	w.t.Helper()
	_, err := w.c.StopInstance(w.ctx, w.tenant.ID, name)
	require.NoError(w.t, err)
	w.until(name+" stopped", func() bool { return w.instance(name).State == cluster.Stopped })
}

// unattachedVolume leaves the volume "data" on the first node, and no instance.
func (w *world) unattachedVolume() cluster.Volume {
	w.t.Helper()
	w.machine()
	w.attach("data", "vm", cluster.VolumeAttaching)
	w.untilVolume("data", cluster.VolumeAttached)
	_, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "vm", false)
	require.NoError(w.t, err)
	return w.untilVolume("data", cluster.VolumeAvailable)
}

func TestLeaveKeepsReturnedData(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.untilNode(node, cluster.NodeReady)
		d := cluster.Deletion{ID: uuid.NewString(), Tenant: w.tenant.ID, Node: node, Superseded: true, Expires: time.Now().Add(time.Hour)}
		d.Subject.Volumes = []cluster.Volume{{ID: uuid.NewString(), Name: "data"}}
		w.write(func(tx store.Tx) error { return state.Deletions.Put(tx, d) })
		refused := func(how Departure) {
			if _, _, err := w.c.Leave(w.ctx, node, how); err == nil || !strings.Contains(err.Error(), "returned with the data of volume data") {
				t.Errorf("%+v: %v", how, err)
			}
		}
		refused(Departure{})
		refused(Departure{WithData: true})
		w.fake.disconnect(node)
		w.untilNode(node, cluster.NodeMissing)
		refused(Departure{})
		if err := w.c.DeleteNode(w.ctx, node); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("deleting the node: %v", err)
		}
		w.write(func(tx store.Tx) error { return state.Deletions.Put(tx, state.Purged(d)) })
		require.NoError(t, w.c.DeleteNode(w.ctx, node))
	})
}

func TestLeaveRefusesToLoseData(t *testing.T) {
	for want, prepare := range map[string]func(*world){
		"volume data of tenant red":               func(w *world) { w.unattachedVolume() },
		"the disk of active VM vm of tenant red":  func(w *world) { w.machine() },
		"the disk of stopped VM vm of tenant red": func(w *world) { w.machine(); w.stopAndWait("vm") },
		"the files of stopped container db of tenant red": func(w *world) {
			w.create(1, "db")
			w.untilState(cluster.Active, 1)
			w.stopAndWait("db")
		},
		"the VOLUME data of active container db of tenant red": func(w *world) {
			w.create(1, "db")
			w.untilState(cluster.Active, 1)
			w.reportImageVolumes("db", cluster.HasImageVolumes)
		},
		"whatever the node keeps until `ciao store settle`": func(w *world) { w.restore(w.backUp()) },
	} {
		t.Run(want, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node := w.fake.order[0]
				prepare(w)
				w.untilNode(w.fake.addNode(2), cluster.NodeReady)
				refused := func() {
					t.Helper()
					_, gone, err := w.c.Leave(w.ctx, node, Departure{})
					if gone || !errors.Is(err, cluster.ErrConflict) || !strings.HasSuffix(err.Error(), "would be lost: "+want) {
						t.Errorf("gone: %v, %v", gone, err)
					}
					if n, err := w.c.Node(w.ctx, node); err != nil || n.Evacuated {
						t.Errorf("after the refusal, the node is %+v, %v", n, err)
					}
				}
				refused()
				w.fake.disconnect(node)
				w.untilNode(node, cluster.NodeMissing)
				refused()
			})
		})
	}
}

// A leave that is refused midway, or called off by a join, undoes its own evacuation only.
func TestOnlyIngressNodeCannotLeave(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.untilNode(node, cluster.NodeReady)
		other := w.readyNode(2)
		for _, how := range []Departure{{}, {WithData: true}} {
			w.write(func(tx store.Tx) error { return state.Ingress.Put(tx, cluster.Ingress{Nodes: []string{node}}) })
			if n, _, err := w.c.Leave(w.ctx, node, how); !errors.Is(err, cluster.ErrConflict) || n.Evacuated {
				t.Errorf("%+v: evacuated: %t, %v", how, n.Evacuated, err)
			}
		}
		w.write(func(tx store.Tx) error { return state.Ingress.Put(tx, cluster.Ingress{Nodes: []string{node, other}}) })
		_, _, err := w.c.Leave(w.ctx, node, Departure{})
		require.NoError(t, err)
	})
}

func TestLeaveIsUndone(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.untilNode(node, cluster.NodeReady)
		leave := func(refused, evacuated bool) {
			t.Helper()
			if n, _, err := w.c.Leave(w.ctx, node, Departure{}); (err != nil) != refused || n.Evacuated != evacuated {
				t.Fatalf("evacuated: %v, %v", n.Evacuated, err)
			}
		}
		leave(false, true)
		w.untilNode(node, cluster.NodeMaintenance)
		w.write(func(tx store.Tx) error {
			_, err := enrol(tx, node, "node", cluster.Node{})
			return err
		})
		w.untilNode(node, cluster.NodeReady)

		leave(false, true)
		v := w.volume("data")
		v.Node, v.Made = node, true
		w.write(func(tx store.Tx) error { return state.Volumes.Put(tx, v) })
		leave(true, false)
		w.evacuate(node, false)
		leave(true, true)
	})
}

func TestLeaveWaitsForANodeThatSuits(t *testing.T) {
	inWorld(t, func(w *world) {
		node, spec := w.fake.order[0], containerSpec()
		spec.Requirements.Node = node
		_, err := w.c.CreateWorkload(w.ctx, Operator, WorkloadRequest{Name: "pinned", Spec: spec})
		require.NoError(t, err)
		_, err = w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "pinned", Count: 1})
		require.NoError(t, err)
		w.untilState(cluster.Active, 1)
		w.untilNode(w.fake.addNode(2), cluster.NodeReady)
		if n, _, err := w.c.Leave(w.ctx, node, Departure{}); err != nil || n.Evacuated || len(n.Staying) != 1 {
			t.Errorf("the node is %+v, %v", n, err)
		}
	})
}

func TestVolumesOfANodeThatLeftAreLost(t *testing.T) {
	for name, remove := range map[string]func(w *world, node string){
		"by force": func(w *world, node string) {
			if err := w.c.DeleteNode(w.ctx, node); !errors.Is(err, cluster.ErrConflict) {
				w.t.Errorf("deleting a node with a volume: %v", err)
			}
			_, _, err := w.c.Leave(w.ctx, node, Departure{Lost: true})
			require.NoError(w.t, err)
		},
		"under an earlier release": func(w *world, node string) {
			w.write(func(tx store.Tx) error { return state.Nodes.Delete(tx, node) })
			w.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node := w.unattachedVolume().Node
				w.untilNode(w.fake.addNode(2), cluster.NodeReady)
				w.fake.disconnect(node)
				w.untilNode(node, cluster.NodeMissing)
				remove(w, node)
				if v := w.untilVolume("data", cluster.VolumeLost); v.Reason == "" || w.hasEvent("VolumeLost") != 1 {
					t.Errorf("the volume is %+v, with %d events", v, w.hasEvent("VolumeLost"))
				}
				_, err := w.c.DeleteVolume(w.ctx, w.tenant.ID, "data", false)
				require.NoError(t, err)
				w.until("the volume gone", func() bool { return w.countVolumes() == 0 })
				w.restart()
				time.Sleep(time.Hour)
				if n, err := w.c.Node(w.ctx, node); !errors.Is(err, cluster.ErrNotFound) {
					t.Errorf("the deleted node is back: %+v, %v", n, err)
				}
			})
		})
	}
}

func TestLostVolumeReturnsWithItsNode(t *testing.T) {
	inWorld(t, func(w *world) {
		v := w.unattachedVolume()
		w.keep(v.Node, v.ID)
		w.fake.disconnect(v.Node)
		w.untilNode(v.Node, cluster.NodeMissing)
		w.evacuate(v.Node, true)
		w.untilVolume("data", cluster.VolumeLost)
		w.fake.reconnect(v.Node)
		w.untilVolume("data", cluster.VolumeAvailable)
	})
}

// An evacuation tells tenants what it discards, and leaves a stopped VM, which starts in place.
func TestEvacuationKeepsStoppedVMs(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.machine().Node
		w.stopAndWait("vm")
		w.create(1, "web")
		w.untilState(cluster.Active, 1)
		w.untilNode(w.fake.addNode(2), cluster.NodeReady)
		w.evacuate(node, false)
		time.Sleep(time.Hour)
		if left := w.heldBy(node); len(left) != 1 || left[0].Name != "vm" || w.hasEvent("DataDiscarded") != 1 {
			t.Errorf("the node has %+v, with %d events", left, w.hasEvent("DataDiscarded"))
		}
		_, err := w.c.StartInstance(w.ctx, w.tenant.ID, "vm")
		require.NoError(t, err)
		w.untilState(cluster.Active, 2)
		if now := w.instance("vm").Node; now != node {
			t.Errorf("the VM has moved to %s", now)
		}
	})
}

// A controller whose store was wiped must not have the nodes delete everything.
func TestEmptyStoreKeepsWhatNodesHave(t *testing.T) {
	for name, prepare := range map[string]func(w *world) (kept func() bool){
		"instance": func(w *world) func() bool {
			id := w.create(1, "db")[0].ID
			w.untilState(cluster.Active, 1)
			return func() bool { return len(w.copiesOf(id)) == 1 }
		},
		"volume": func(w *world) func() bool {
			node, id := w.fake.order[0], uuid.NewString()
			w.untilNode(node, cluster.NodeReady)
			w.keep(node, id)
			return func() bool { return slices.Contains(w.kept(node), id) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				kept := prepare(w)
				w.halt()
				w.memory = memstore.New()
				w.open(w.memory.Backend())
				w.lead()
				time.Sleep(time.Hour)
				if !kept() || w.hasEvent("StoreUnsettled") != 1 {
					t.Errorf("kept: %v, with %d events", kept(), w.hasEvent("StoreUnsettled"))
				}
				w.settle()
				w.until("it is deleted", func() bool { return !kept() })
			})
		})
	}
}

// Snapshots may be all that a node has left. Only a settled store collects unknown ones.
func TestEmptyStoreIsUnsettledBySnapshots(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.untilNode(node, cluster.NodeReady)
		w.fake.with(func() { w.fake.nodes[node].snapshots = true })
		for want := range 2 { // the first store knows the node
			w.halt()
			if want == 1 {
				w.memory = memstore.New()
			}
			w.open(w.memory.Backend())
			w.lead()
			time.Sleep(time.Hour)
			if got := w.hasEvent("StoreUnsettled"); got != want {
				t.Fatalf("%d events, want %d", got, want)
			}
		}
	})
}

func TestDeletionsLeaveEvents(t *testing.T) {
	inWorld(t, func(w *world) {
		w.unattachedVolume()
		require.NoError(t, w.c.DeleteWorkload(w.ctx, w.tenant.ID, "machine"))
		require.NoError(t, w.c.DeleteImage(w.ctx, w.tenant.ID, "root"))
		for _, reason := range []string{"Deleted", "WorkloadDeleted", "ImageDeleted"} {
			if n := w.hasEvent(reason); n != 1 {
				t.Errorf("%d events %s", n, reason)
			}
		}
	})
}
