package controller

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
