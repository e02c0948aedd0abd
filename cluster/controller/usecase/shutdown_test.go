package usecase

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// writer is a running instance with a volume, whose commands are recorded.
type writer struct {
	*world
	instance cluster.Instance
	slow     bool // it stays stopping
	commands []string
}

func newWriter(w *world, place cluster.VolumePlace) *writer {
	w.create(1, "db")
	w.untilState(cluster.Active, 1)
	db := &writer{world: w}
	db.stop()
	w.volume("data")
	_, err := w.c.AttachVolume(w.ctx, w.tenant.ID, "data", "db", place)
	require.NoError(w.t, err)
	_, err = w.c.StartInstance(w.ctx, w.tenant.ID, "db")
	require.NoError(w.t, err)
	w.untilState(cluster.Active, 1)
	db.instance = w.instance("db")
	w.fake.with(func() { w.fake.drop = db.intercept })
	return db
}

func (db *writer) intercept(_ int, f ssntp.Frame, _ bool) (drop bool) {
	if f.Operand != ssntp.Stop && f.Operand != ssntp.Delete || subjectOf(f).Instance != db.instance.ID {
		return false
	}
	db.commands = append(db.commands, f.Operand.String())
	if drop = db.slow && f.Operand == ssntp.Stop; drop {
		i := db.fake.nodes[db.instance.Node].instances[db.instance.ID]
		i.State = cluster.Stopping
		db.fake.tell(db.instance.Node, ssntp.InstanceState, i.InstanceReport)
	}
	return drop
}

func (db *writer) stop() {
	_, err := db.c.StopInstance(db.ctx, db.tenant.ID, "db")
	require.NoError(db.t, err)
	db.untilState(cluster.Stopped, 1)
}

func (db *writer) delete(purge bool) {
	_, err := db.c.DeleteInstance(db.ctx, db.tenant.ID, "db", purge)
	require.NoError(db.t, err)
	time.Sleep(time.Second) // of the fake clock
}

// expect checks the commands so far, without repetitions, and whether the instance is gone.
func (db *writer) expect(commands string) {
	db.t.Helper()
	gone := len(db.instances()) == 0
	db.fake.with(func() {
		got := strings.Join(slices.Compact(slices.Clone(db.commands)), " ")
		if got != commands || gone != strings.HasSuffix(commands, "Delete") {
			db.t.Errorf("the node got %q, want %q; gone: %t", got, commands, gone)
		}
	})
}

func TestDeletionStopsAWriterFirst(t *testing.T) {
	for name, story := range map[string]func(*writer){
		"running":   func(db *writer) { db.delete(false); db.expect("Stop Delete") },
		"read-only": func(db *writer) { db.delete(false); db.expect("Delete") },
		"purged":    func(db *writer) { db.delete(true); db.expect("Delete") },
		"stopped": func(db *writer) {
			db.stop()
			db.fake.with(func() { db.commands = nil })
			db.delete(false)
			db.expect("Delete")
		},
		"unknown to its node": func(db *writer) {
			db.fake.with(func() { delete(db.fake.nodes[db.instance.Node].instances, db.instance.ID) })
			db.delete(false)
			db.expect("Stop Delete")
		},
		"purged while it stops": func(db *writer) {
			db.fake.with(func() { db.slow = true })
			db.delete(false)
			db.expect("Stop")
			db.delete(true)
			db.expect("Stop Delete")
		},
		"its volume is deleted too early": func(db *writer) {
			db.fake.with(func() { db.slow = true })
			db.delete(false)
			if _, err := db.c.DeleteVolume(db.ctx, db.tenant.ID, "data", false); err == nil || !strings.Contains(err.Error(), "wait instance db") {
				db.t.Errorf("got %v", err)
			}
		},
		"the controller restarts, and the stop hangs": func(db *writer) {
			db.fake.with(func() { db.slow = true })
			db.delete(false)
			db.restart()
			time.Sleep(time.Duration(db.instance.StopGrace()))
			db.expect("Stop")
			time.Sleep(time.Minute)
			db.expect("Stop Delete")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				story(newWriter(w, cluster.VolumePlace{Target: "/data", ReadOnly: name == "read-only"}))
			})
		})
	}
}

func TestNodeFailsWhileADeletedWriterStops(t *testing.T) {
	for name, story := range map[string]func(db *writer, node string){
		"it returns": func(db *writer, node string) {
			db.fake.disconnect(node)
			time.Sleep(time.Hour)
			if len(db.instances()) != 1 {
				db.t.Error("the instance is reported as deleted while it may still write")
			}
			db.fake.reconnect(node)
		},
		"it is declared lost": func(db *writer, node string) {
			db.fake.disconnect(node)
			db.untilNode(node, cluster.NodeMissing)
			db.evacuate(node, true)
		},
		"it is evacuated": func(db *writer, node string) {
			db.evacuate(node, false)
			time.Sleep(time.Second)
			db.expect("Stop")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				db := newWriter(w, cluster.VolumePlace{Target: "/data"})
				db.fake.addNode(2)
				db.fake.with(func() { db.slow = true })
				db.delete(false)
				db.expect("Stop")
				story(db, db.instance.Node)
				db.until("the instance is gone", func() bool { return len(db.instances()) == 0 })
				if v := db.onlyVolume(); len(v.Mounts()) > 0 {
					db.t.Errorf("the volume is still attached: %+v", v)
				}
			})
		})
	}
}

func TestNodeWithADeadEngineIsNotPolledContinuously(t *testing.T) {
	inWorld(t, func(w *world) {
		db := newWriter(w, cluster.VolumePlace{Target: "/data"})
		nodes := faultWorld{world: w}
		nodes.report(db.fake.addNode(2)) // a fault of most nodes causes no failover
		nodes.report(db.fake.addNode(3))
		nodes.report(db.instance.Node, deadEngine)
		db.untilState(cluster.Missing, 1)
		const limit = 30
		inventories := 0
		db.fake.with(func() {
			db.slow = true
			db.fake.drop = func(n int, f ssntp.Frame, toController bool) bool {
				if f.Operand != ssntp.Inventory {
					return db.intercept(n, f, toController)
				}
				inventories++
				return inventories > limit // or an endless exchange would stop the fake clock
			}
		})
		db.delete(false)
		time.Sleep(time.Minute)
		db.expect("Stop")
		db.fake.with(func() {
			if inventories > limit {
				w.t.Errorf("the node sent %d inventories in a minute", inventories)
			}
		})
	})
}
