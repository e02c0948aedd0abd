package restore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

var errFull = fmt.Errorf("%w: the disk is full", cluster.ErrUnavailable)

func failing(fails func(task.Request) bool) func(task.Request, bool) error {
	return func(request task.Request, after bool) error {
		if !after && fails(request) {
			return errFull
		}
		return nil
	}
}

func restores(r task.Request) bool { return r.Restore != nil }

func (w *world) begin(name string, request restore.Request) string {
	w.Helper()
	r, err := w.rollBack(name, request)
	w.ok(err)
	return r.ID
}

func TestRollbackRestartsOnlyWhatRan(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(errors.Join(w.createInstance("reader", "data"), w.createInstance("idle", "data")))
		w.pass(3)
		w.ok(w.change("idle", stopped))
		id := w.begin("data", restore.Request{To: "latest"})
		w.refused(w.deleteSnapshot("first"), "is being restored")
		_, err := w.rollBack("db", restore.Request{To: "first"})
		w.refused(err, "is being restored")
		w.refused(w.snapshot(snapshot.Request{Instance: "db"}), "is being restored")
		w.pass(10)
		w.expectRestore(id, cluster.CopyReady, true)
		w.expect("db", cluster.Active)
		w.expect("reader", cluster.Active)
		w.expect("idle", cluster.Stopped)
		w.expectSnapshots("before-rollback:ready", "first:ready")

		w.ok(errors.Join(w.change("db", stopped), w.change("reader", stopped)))
		w.begin("db", restore.Request{To: "latest"})
		w.pass(10)
		w.expectData("data", "first")
		w.expect("db", cluster.Stopped)
		time.Sleep(2 * time.Hour)
		if n := state.Restores.Len(w.db.Latest()); n > 0 {
			w.Errorf("%d finished restores are still stored", n)
		}
	})
}

func TestFailedRollbackStartsTheInstanceAgain(t *testing.T) {
	for reason, fails := range map[string]func(task.Request) bool{
		"the disk is full": restores,
		"--discard":        func(r task.Request) bool { return r.Snapshot != nil },
	} {
		inWorld(t, func(w *world) {
			w.withDatabase()
			w.fail(failing(fails))
			id := w.begin("db", restore.Request{To: "first"})
			w.pass(10)
			w.refused(errors.New(w.expectRestore(id, cluster.CopyFailed, true).Reason), reason)
			w.expect("db", cluster.Active)
			w.expectSnapshots("first:ready")
		})
	}
}

func TestRollbackWithoutQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.must(func(tx store.Tx) error {
			row, _ := state.Tenants.Get(tx, tenant)
			used, _ := state.Usages.Get(tx, tenant)
			row.Quota.DiskMiB = cluster.Limit(used.Usage.DiskMiB + 15) // the volumes fit, and the VOLUME directory does not
			return state.Tenants.Put(tx, row)
		})
		w.ok(w.snapshot(snapshot.Request{Name: "large", Instance: "db"}))
		_, err := w.rollBack("db", restore.Request{To: "first"})
		w.refused(err, "--discard")
		w.pass(4)
		w.expectSnapshots("first:ready", "large:failed")
		id := w.begin("db", restore.Request{To: "first", Discard: true})
		w.pass(8)
		w.expectRestore(id, cluster.CopyReady, true)
		w.checkQuiet()
	})
}

func TestFailedRestoreOfNewInstanceWaitsForRetry(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.fail(failing(restores))
		w.ok(w.createFrom("copy", "first"))
		w.pass(10)
		w.expect("copy", cluster.Scheduled)
		w.refused(w.deleteSnapshot("first"), "rollback instance copy --retry")
		_, err := w.rollBack("db", restore.Request{Retry: true})
		w.refused(err, "does not wait for a failed restore")
		w.fail(nil)
		w.ok(w.change("copy", stopped))
		w.begin("copy-data", restore.Request{Retry: true})
		w.pass(10)
		w.expectData("copy-data", "first")
		w.ok(w.deleteSnapshot("first"))
		w.pass(3)
		w.checkQuiet()
	})
}

func TestRollbackToEarlierInstanceAndOtherVolumes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.change("db", deleted))
		w.pass(2)
		w.setNode("b", cluster.NodeMissing, false)
		w.ok(errors.Join(w.createVolume("logs"), w.createInstance("db", "logs"), w.createInstance("other")))
		w.pass(3)
		_, err := w.rollBack("other", restore.Request{To: "first"})
		w.refused(err, "is not a copy of instance other")
		id := w.begin("db", restore.Request{To: "first"})
		w.pass(10)
		r := w.expectRestore(id, cluster.CopyReady, true)
		if text := strings.Join(r.Warnings, "\n"); len(r.Parts) != 2 || !strings.Contains(text, "volume logs is not") || !strings.Contains(text, "volume data is not") {
			w.Errorf("restored %+v, with the warnings %q", r.Parts, text)
		}
	})
}

func TestLostInstanceComesBackFromBackup(t *testing.T) {
	for _, want := range []cluster.State{cluster.Active, cluster.Stopped} {
		inWorld(t, func(w *world) {
			w.withDatabase()
			w.ok(w.backUp("nightly", "db"))
			if want == cluster.Stopped {
				w.ok(w.change("db", stopped))
				w.pass(3)
			}
			w.lose("a")
			_, err := w.rollBack("db", restore.Request{To: "first"})
			w.refused(err, "snapshot first is lost")
			w.fail(failing(restores))
			failed := w.begin("db", restore.Request{To: "latest"})
			w.pass(10)
			w.expectRestore(failed, cluster.CopyFailed, false)
			w.fail(nil)
			id := w.begin("db", restore.Request{To: "nightly"})
			w.pass(10)
			w.expectRestore(id, cluster.CopyReady, true)
			w.expect("db", want)
			if i, v := w.instance("db"), w.volume("data"); i.Node != "b" || !i.Bound || v.Node != "b" || v.State != cluster.VolumeAttached {
				w.Errorf("the instance is %+v, and its volume %+v", i, v)
			}
			w.expectSnapshots("first:lost")
			w.setNode("a", cluster.NodeReady, true)
			w.pass(3)
			w.expectSnapshots("first:ready")
		})
	}
}

func TestNodeLostDuringRollback(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.fail(func(task.Request, bool) error { return task.Interrupted(errors.New("no answer")) })
		id := w.begin("db", restore.Request{To: "first", Discard: true})
		w.pass(6)
		w.lose("a")
		w.pass(3)
		w.expectRestore(id, cluster.CopyFailed, false)
		w.ok(w.change("db", deleted))
		w.pass(2)
		w.must(func(tx store.Tx) (err error) {
			for _, v := range slices.Collect(state.Volumes.All(tx)) {
				err = errors.Join(err, state.Volumes.Remove(tx, v))
			}
			return err
		})
		w.pass(1)
		w.ok(w.deleteSnapshot("first"))
		w.pass(1)
		w.expectSnapshots()
		w.fail(nil)
		w.setNode("a", cluster.NodeReady, false)
		w.pass(4)
		w.checkQuiet()
	})
}

func TestUnknownSnapshotsStayUntilTheStoreIsSettled(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.must(func(tx store.Tx) error { return state.Unsettle(tx, "a") })
		w.pass(3)
		w.mu.Lock()
		clear(w.copies)
		w.copies[uuid.NewString()] = map[string]string{"node": "a"}
		w.mu.Unlock()
		time.Sleep(2 * time.Hour)
		w.expectSnapshots("first:lost")
		if len(w.onNodes()) != 1 {
			w.Fatal("the unknown snapshot is gone")
		}
		w.must(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
		w.pass(4)
		w.checkQuiet()
	})
}

func TestSnapshotGivesUpOnMissingNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		if data := state.LocalData(w.db.Latest(), "a"); !slices.Contains(data, "snapshot first of tenant red") {
			w.Errorf("the local data is %q", data)
		}
		w.ok(w.snapshot(snapshot.Request{Name: "late", Volume: "data"}))
		w.fail(func(task.Request, bool) error { return task.Interrupted(errors.New("no answer")) })
		w.setNode("a", cluster.NodeMissing, false)
		w.pass(4)
		s, _ := state.Snapshots.Find(w.db.Latest(), tenant, "late")
		w.refused(errors.New(s.Reason), "node a is not connected")
		time.Sleep(6 * time.Minute)
		w.expectSnapshots("first:ready", "late:failed")
	})
}

// checkQuiet checks the invariants once all work is done.
func (w *world) checkQuiet() {
	w.Helper()
	view := w.db.Latest()
	var usage int64
	var ready []string
	for s := range state.Snapshots.All(view) {
		if usage += s.SizeMiB; s.State == cluster.CopyReady {
			ready = append(ready, s.ID)
		} else if s.State != cluster.CopyFailed && s.State != cluster.CopyLost {
			w.Errorf("snapshot %s is still %s: %s", s.Name, s.State, s.Reason)
		}
	}
	if kept := w.onNodes(); !slices.Equal(kept, ready) {
		w.Errorf("the nodes have the snapshots %v, want %v", kept, ready)
	}
	for r := range state.UnfinishedRestores(view) {
		w.Errorf("a restore is unfinished: %+v", r)
	}
	for v := range state.Volumes.All(view) {
		if usage += v.SizeMiB; v.Restoring != "" {
			w.Errorf("volume %s is still being restored", state.VolumeName(v))
		}
	}
	for i := range state.Instances.All(view) {
		if i.Restoring != "" || i.Desired == cluster.WantActive && i.State != cluster.Active {
			w.Errorf("instance %s is %s, and waits for %q", i.Name, i.State, i.Restoring)
		}
	}
	if row, _ := state.Usages.Get(view, tenant); row.Usage.DiskMiB != usage {
		w.Errorf("the tenant is charged %d MiB, and has %d", row.Usage.DiskMiB, usage)
	}
}

// The world checks each restore and each start. In the end, the system must converge.
func TestRandomHistories(t *testing.T) {
	require.Slow(t)
	finished := 0
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				random, faults := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
				w.withDatabase()
				w.fail(func(_ task.Request, after bool) error {
					switch n := faults.IntN(12); {
					case n == 0:
						return task.Interrupted(errors.New("no answer"))
					case n == 1 && !after:
						return errFull
					}
					return nil
				})
				halted := map[string]bool{}
				for range 80 {
					w.randomAct(random, halted)
					w.pass(random.IntN(3))
				}
				w.fail(nil)
				w.pass(30)
				for _, r := range slices.Collect(state.UnfinishedRestores(w.db.Latest())) {
					w.retry(r)
				}
				w.pass(30)
				finished += len(w.restored)
				time.Sleep(2 * time.Hour)
				w.checkQuiet()
				for i := range state.Instances.All(w.db.Latest()) {
					if !halted[i.ID] && i.Desired != cluster.WantActive {
						w.Errorf("instance %s stays stopped, and nobody asked for that", i.Name)
					}
				}
			})
		})
	}
	if finished < 100 {
		t.Errorf("only %d restores have finished", finished)
	}
}

func (w *world) retry(r cluster.Restore) {
	left := subject.Remaining(w.db.Latest(), r)
	target := left.Instance
	if target == "" {
		target = left.Parts[0].Volume
	}
	w.begin(target, restore.Request{Retry: true})
}

// randomAct performs a random user action or failure. Actions may be refused.
func (w *world) randomAct(random *rand.Rand, halted map[string]bool) {
	pick := func(names ...string) string { return names[random.IntN(len(names))] }
	instance, volume, copied := pick("db", "db", "x"), pick("data", "data", "x-data"), pick("first", "s", "t", "nightly")
	switch random.IntN(14) {
	case 0:
		_ = w.snapshot(snapshot.Request{Name: pick("s", "t"), Instance: instance})
	case 1:
		_ = w.snapshot(snapshot.Request{Name: pick("s", "t"), Volume: volume})
	case 2:
		_ = w.deleteSnapshot(pick("s", "t"))
	case 3, 4, 5:
		_, _ = w.rollBack(pick(instance, volume), restore.Request{To: pick(copied, "latest"), Discard: random.IntN(4) == 0})
	case 6:
		_, _ = w.rollBack(pick(instance, volume), restore.Request{Retry: true})
	case 7:
		_ = w.createFrom(instance, copied)
	case 8:
		_ = w.createInstance(instance, volume)
	case 9:
		_ = w.change(instance, deleted)
	case 10:
		_ = w.change(instance, func(i *cluster.Instance) {
			if halted[i.ID] = i.State != cluster.Stopped; halted[i.ID] {
				stopped(i)
			} else {
				state.Restart(i, time.Now())
			}
		})
	case 11:
		_ = w.try(func(tx store.Tx) error {
			v, err := state.Volumes.Find(tx, tenant, volume)
			if err != nil || v.Instance != "" {
				return err
			}
			v.State = cluster.VolumeDeleting
			return state.Volumes.Put(tx, v)
		})
	case 12:
		_ = w.backUp("nightly", instance)
	case 13:
		w.resign()
		w.lead()
	}
}
