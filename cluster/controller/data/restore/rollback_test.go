package restore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRollbackOfAVolumeWithManyInstances(t *testing.T) {
	require.Slow(t)
	inWorld(t, func(w *world) {
		w.withDatabase()
		for n := range store.MaxOperations {
			w.ok(w.createInstance(fmt.Sprint("web-", n), "data"))
		}
		w.pass(3)
		id := w.begin("data", restore.Request{To: "first"})
		w.pass(10)
		w.expectRestore(id, cluster.CopyReady, true)
		for i := range state.Instances.All(w.db.Latest()) {
			w.expect(i.Name, cluster.Active)
		}
	})
}

func TestRetryDiscardsNothingUnasked(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.change("db", stopped))
		w.pass(3)
		w.ok(w.change("db", state.LeaveNode)) // only its volumes have data
		w.fail(failing(func(r task.Request) bool { return r.Snapshot != nil }))
		id := w.begin("db", restore.Request{To: "first"})
		w.pass(5)
		w.expectRestore(id, cluster.CopyFailed, false)
		for _, request := range []restore.Request{{Retry: true}, {To: "first"}} {
			_, err := w.rollBack("db", request)
			w.refused(err, "add --discard")
		}
		w.begin("db", restore.Request{Retry: true, Discard: true})
		w.pass(5)
		w.expectData("data", "first")
	})
}

func TestFailedRollbackKeepsItsSnapshotWhileThatIsRestored(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		id := w.begin("db", restore.Request{To: "first"})
		w.fail(func(r task.Request, _ bool) error {
			if r.Key == id {
				return task.Interrupted(errFull)
			}
			return nil
		})
		w.pass(6)
		before := w.expectRestore(id, cluster.CopyRunning, false).After
		w.fail(failing(restores))
		w.ok(w.createFrom("copy", before))
		w.pass(15)
		w.expectRestore(id, cluster.CopyFailed, true)
		w.expectSnapshots("before-rollback:ready", "first:ready")
	})
}

func TestRollbackThatMayHaveRunKeepsItsSnapshot(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		id := w.begin("db", restore.Request{To: "nightly"})
		w.fail(func(r task.Request, _ bool) error {
			if r.Key == id {
				return task.Interrupted(errFull)
			}
			return nil
		})
		w.pass(6)
		w.resign()
		w.must(func(tx store.Tx) error { return state.Repositories.Delete(tx, tenant) })
		w.lead()
		w.pass(5)
		w.expectRestore(id, cluster.CopyFailed, true)
		w.expectSnapshots("before-rollback:ready", "first:ready")
	})
}

func TestRestoreThatMeetsDamageMarksTheRepository(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		for _, cause := range []cluster.Cause{"", cluster.CauseDamage} {
			w.fail(func(r task.Request, after bool) error {
				if r.Restore != nil && !after {
					return cluster.WithCause(errFull, cause)
				}
				return nil
			})
			id := w.begin("db", restore.Request{To: "nightly", Discard: true})
			w.pass(10)
			w.expectRestore(id, cluster.CopyFailed, true)
			if r, _ := state.Repositories.Get(w.db.Latest(), tenant); (r.Damage != "") != (cause != "") || r.Verifying != (cause != "") {
				t.Errorf("after the cause %q, the repository is %+v", cause, r)
			}
		}
	})
}

func TestLatestSkipsASnapshotOnAnotherNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		w.pass(2)
		w.ok(w.snapshot(snapshot.Request{Name: "newer", Instance: "db"}))
		w.pass(4)
		w.must(func(tx store.Tx) error {
			s, _ := state.Snapshots.Find(tx, tenant, "newer")
			s.Node = map[string]string{"a": "b", "b": "a"}[s.Node]
			return state.Snapshots.Put(tx, s)
		})
		if r, err := w.rollBack("db", restore.Request{To: "latest"}); err != nil || r.From != "backup nightly" || r.Target != "instance db" {
			t.Errorf("got %+v, %v", r, err)
		}
	})
}

func TestRollbackWarnsThatAVolumeGrows(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		w.must(func(tx store.Tx) error {
			b, _ := state.Backups.Find(tx, tenant, "nightly")
			b.Parts = slices.Clone(b.Parts)
			b.Parts[slices.IndexFunc(b.Parts, func(p cluster.Part) bool { return p.Name == "data" })].Bytes = 1 << 34
			return state.Backups.Put(tx, b)
		})
		if r, err := w.rollBack("data", restore.Request{To: "nightly"}); err != nil || !strings.Contains(fmt.Sprint(r.Warnings), "to 16384 MiB") {
			t.Errorf("got %q, %v", r.Warnings, err)
		}
	})
}

// A lost volume keeps the id of its node, which must not attract the restore of another volume.
func TestVolumeIsRestoredBesideALostOne(t *testing.T) {
	for _, test := range []struct {
		noBackup, started bool
		want              cluster.State
	}{{true, false, cluster.Active}, {false, false, cluster.Failed}, {false, true, cluster.Pending}} {
		inWorld(t, func(w *world) {
			w.withDatabase()
			w.ok(w.backUp("nightly", "db"))
			w.must(func(tx store.Tx) (err error) {
				for _, v := range slices.Collect(state.Volumes.All(tx)) {
					v.NoBackup = test.noBackup && v.Name != "data"
					err = errors.Join(err, state.Volumes.Put(tx, v))
				}
				return err
			})
			w.lose("a")
			if test.started {
				w.ok(w.change("db", func(i *cluster.Instance) { state.Restart(i, time.Now()) }))
			}
			id := w.begin("data", restore.Request{To: "nightly"})
			if test.started { // no scheduler would place it
				time.Sleep(5 * time.Second)
			} else {
				w.pass(10)
			}
			if r := w.expectRestore(id, cluster.CopyReady, true); r.Node != "b" {
				w.Errorf("the volume is restored on node %q", r.Node)
			}
			w.expect("db", test.want)
		})
	}
}

func TestSharingGroupIsRestoredOnOneNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.createInstance("worker", "data"))
		w.pass(4)
		w.ok(errors.Join(w.backUp("of-db", "db"), w.backUp("of-worker", "worker")))
		w.lose("a")
		w.must(func(tx store.Tx) error {
			n, _ := state.Nodes.Get(tx, "b")
			n.ID = "c"
			return state.Nodes.Put(tx, n)
		})
		var ids []string
		for _, v := range slices.Collect(state.Volumes.All(w.db.Latest())) {
			if v.Name != "data" {
				ids = append(ids, w.begin(v.ID, restore.Request{To: "latest"}))
			}
		}
		w.pass(5)
		ids = append(ids, w.begin("data", restore.Request{To: "latest"}))
		w.pass(10)
		for _, id := range ids {
			if r := w.expectRestore(id, cluster.CopyReady, true); r.Node != w.volume("data").Node {
				w.Errorf("%s is restored on node %q, away from the shared volume", r.Target, r.Node)
			}
		}
		w.expect("db", cluster.Active)
		w.expect("worker", cluster.Active)
	})
}

// Each volume, and the instance's own data, has a restore of its own, and the loop runs meanwhile.
func TestAllDataOfALostNodeComesBackTogether(t *testing.T) {
	for _, want := range []cluster.State{cluster.Active, cluster.Stopped} {
		inWorld(t, func(w *world) {
			w.withDatabase()
			w.ok(w.backUp("nightly", "db"))
			if want == cluster.Stopped {
				w.ok(w.change("db", stopped))
				w.pass(3)
			}
			w.must(func(tx store.Tx) error {
				n, _ := state.Nodes.Get(tx, "b")
				n.ID = "c"
				return state.Nodes.Put(tx, n)
			})
			w.setNode("a", cluster.NodeMissing, true)
			w.mu.Lock()
			clear(w.running)
			clear(w.data)
			w.mu.Unlock()
			report, err := lostnode.Abandon(w.Context(), w.db, "a", true)
			if err != nil || len(report.Restores) != 3 || len(report.Unrestored) > 0 {
				w.Fatalf("got %+v, %v", report, err)
			}
			w.pass(10)
			for _, id := range report.Restores {
				if r := w.expectRestore(id, cluster.CopyReady, true); r.Node == "a" || r.Node != w.instance("db").Node {
					w.Errorf("%s is restored on node %q, and the instance is on %q", r.Target, r.Node, w.instance("db").Node)
				}
			}
			w.expect("db", want)
		})
	}
}
