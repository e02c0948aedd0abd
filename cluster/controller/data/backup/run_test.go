package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRunCoversAllDataOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		db, sidecar := w.instance("db", "a", ownData), w.instance("a-sidecar", "a")
		cache := w.instance("cache", "b", ownData, func(i *cluster.Instance) { i.Spec.Backup = new(false) })
		job := w.instance("report", "b", ownData, func(i *cluster.Instance) { i.Job = "job" })
		w.instance("stateless", "b")
		w.instance("waiting", "", func(i *cluster.Instance) { i.State, i.Bound = cluster.Pending, false })
		w.volume("data", "a", in(sidecar, db))
		w.volume("wal", "a", in(db))
		w.volume("scratch", "a", in(db), func(v *cluster.Volume) { v.Ephemeral = true })
		w.volume("logs", "a", in(db), func(v *cluster.Volume) { v.NoBackup = true })
		w.volume("cached", "b", in(cache))
		w.volume("reports", "b", in(job))
		w.volume("detached", "b")
		w.volume("unused", "", func(v *cluster.Volume) { v.Made = false })
		w.volume("foreign", "a", func(v *cluster.Volume) { v.Tenant = blue })
		w.create(Settings{})

		run := w.run()
		w.expect("instance db: /image-data data wal", "volume reports: reports", "volume detached: detached")
		w.check(run.Result == cluster.BackupSucceeded && run.Done == 3 && run.Subjects == 3, "run %+v", run)
		w.check(w.repository().Succeeded.Equal(run.Started), "the success is not recorded")
		for v := range state.Volumes.All(w.Store.Latest()) {
			w.check(w.BackedUp(v).IsZero() != slices.Contains([]string{"data", "wal", "reports", "detached"}, v.Name), "volume %s: backed up %v", v.Name, w.BackedUp(v))
		}
		for _, ref := range []string{"cache", "report", "stateless", "waiting"} {
			_, err := Select(w.Store.Latest(), red, []string{ref}, nil)
			w.refused(err, cluster.ErrConflict, ref)
		}
		for _, ref := range []string{"scratch", "logs", "cached", "unused"} {
			_, err := Select(w.Store.Latest(), red, nil, []string{ref})
			w.refused(err, cluster.ErrConflict, ref)
		}
		_, err := Select(w.Store.Latest(), red, nil, []string{"foreign"})
		w.refused(err, cluster.ErrNotFound, "foreign")
	})
}

func TestRestoredRootDiskIsBackedUp(t *testing.T) {
	inWorld(t, func(w *world) {
		root := w.volume("root", "a", func(v *cluster.Volume) { v.Ephemeral, v.Content = true, cluster.ContentDisk })
		w.change(root, in(w.instance("vm", "a", func(i *cluster.Instance) {
			i.Kind, i.Spec = cluster.KindVM, cluster.WorkloadSpec{Kind: cluster.KindVM, Volumes: []cluster.VolumeSpec{{Volume: root.ID}}}
		})))
		w.create(Settings{})
		w.run()
		w.expect("instance vm: root")
	})
}

func TestRunOfSomeSubjects(t *testing.T) {
	inWorld(t, func(w *world) {
		db, sidecar := w.instance("db", "a"), w.instance("sidecar", "a")
		w.volume("data", "a", in(sidecar, db))
		wal := w.volume("wal", "a", in(db))
		w.volume("other", "a")
		w.create(Settings{})
		run := w.run(sidecar.ID, wal.ID)
		w.expect("instance sidecar: data", "volume wal: wal")
		w.check(run.Result == cluster.BackupSucceeded && w.repository().Succeeded.IsZero(), "%+v counts as a complete run", run)
	})
}

func TestRunNamesWhatItMisses(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*world, cluster.Volume)
		says    string
	}{
		"missing node": {func(w *world, _ cluster.Volume) { w.node("b", cluster.NodeMissing) }, "node b is not connected"},
		"old node": {func(w *world, _ cluster.Volume) {
			w.node("b", cluster.NodeReady, func(n *cluster.Node) { n.Features = nil })
		}, "upgrade it"},
		"lost volume": {func(w *world, v cluster.Volume) {
			w.change(v, func(v *cluster.Volume) { v.State = cluster.VolumeLost })
		}, "is lost"},
		"restore": {func(w *world, v cluster.Volume) { w.change(v, func(v *cluster.Volume) { v.Restoring = "x" }) }, "being restored"},
		"bound": {func(w *world, _ cluster.Volume) {
			w.write(func(tx store.Tx) error {
				return state.SetAllowances(tx, red, map[string]cluster.Limit{"stored_backups": 1})
			})
		}, "stored_backups"},
		"failed hook":    {failOnB(func(context.Context) error { return errors.New("hook printed " + secretKey) }), "hook printed [hidden]"},
		"broken streams": {failOnB(func(context.Context) error { return task.Interrupted(errors.New("reset")) }), "interrupted"},
		"no progress":    {failOnB(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }), "no progress"},
		"node that dies late each time": {failOnB(func(context.Context) error {
			time.Sleep(10 * time.Minute)
			return task.Interrupted(errors.New("reset"))
		}), "interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.create(Settings{})
				w.volume("fine", "a")
				c.arrange(w, w.volume("unlucky", "b"))
				w.run()
				w.pass(longestStall)
				r := w.repository()
				if r.Run.Result != cluster.BackupPartial || len(r.Run.Missed) != 1 {
					t.Fatalf("run %+v", r.Run)
				}
				w.check(strings.HasPrefix(r.Run.Missed[0], "volume unlucky: ") && strings.Contains(r.Run.Missed[0], c.says), "missed %q", r.Run.Missed)
				w.expect("volume fine: fine")
				events := w.events("BackupIncomplete")
				w.check(len(events) == 1 && strings.Contains(events[0], "volume unlucky"), "events %q", events)
				w.check(r.Succeeded.IsZero() && w.Health().Failing == 1, "it counts as a success")
			})
		})
	}
}

func failOnB(fault func(context.Context) error) func(*world, cluster.Volume) {
	return func(w *world, _ cluster.Volume) {
		w.inject(func(ctx context.Context, node string, request task.Request) error {
			if node == "b" && request.Backup != nil {
				return fault(ctx)
			}
			return nil
		})
	}
}

func TestRunSurvivesRestarts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		for n := range 20 {
			w.volume(fmt.Sprint("v", n), []string{"a", "b"}[n%2])
		}
		require.NoError(w.t, w.request())
		w.pass(time.Second)
		w.refused(w.request(), cluster.ErrConflict, "unfinished")
		first := w.backups()[0]
		w.check(first.State == cluster.CopyRunning && first.Progress.Done == 1, "no progress in %+v", first)
		for range 3 {
			w.pass(taskTime + time.Second)
			w.halt()
			w.lead()
		}
		w.node("b", cluster.NodeMissing)
		w.pass(patience / 2)
		w.node("b", cluster.NodeReady)
		w.pass(5 * time.Minute)
		run := w.repository().Run
		w.check(run.Result == cluster.BackupSucceeded && len(w.backups()) == 20 && w.stored() == 20, "run %+v stored %d", run, w.stored())
	})
}

func TestRunFollowsVolumesThatChangeHands(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		first, doomed, last := w.instance("a", "a", ownData), w.instance("b", "a"), w.instance("c", "a", ownData)
		w.volume("left", "a", in(doomed))
		moved := w.volume("moved", "a", in(last))
		w.inject(func(_ context.Context, _ string, request task.Request) error {
			if i := request.Backup.Manifest.Subject.Instance; i != nil && i.ID == doomed.ID {
				return cluster.ErrNotFound
			}
			return nil
		})
		require.NoError(w.t, w.request())
		w.pass(time.Second)
		w.change(moved, in(first))
		w.remove(doomed.ID)
		w.volume("younger", "a")
		w.pass(time.Minute)
		w.expect("instance a: /image-data", "instance c: /image-data", "volume left: left", "volume moved: moved")
		w.check(w.repository().Run.Result == cluster.BackupSucceeded, "run %+v", w.repository().Run)
	})
}

func TestCancelledBackupFailsItsRun(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		w.volume("data", "a")
		require.NoError(w.t, w.request())
		w.pass(time.Second)
		require.NoError(w.t, w.deleteBackup(w.backups()[0].ID))
		w.pass(time.Minute)
		w.check(w.repository().Run.Result == cluster.BackupFailed && w.stored() == 0, "run %+v", w.repository().Run)
		w.run()
		w.check(len(w.backups()) == 1, "the failed row outlives the next run")
	})
}

func TestSuccessNeedsEveryVolume(t *testing.T) {
	b := cluster.Backup{Parts: []cluster.Part{{Role: cluster.PartVolume, Volume: "v", Name: "data"}}}
	whole := task.Result{Manifest: "m", Taken: time.Now(), Parts: []cluster.Part{{ID: "p", Volume: "v"}}}
	require.NoError(t, checkResult(b, whole))
	for _, result := range []task.Result{{Manifest: "m", Taken: whole.Taken}, {Taken: whole.Taken, Parts: whole.Parts}} {
		if checkResult(b, result) == nil {
			t.Errorf("%+v counts as a success", result)
		}
	}
}

func TestScheduleAndOverdue(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Schedule: new("0 3 * * *"), TimeZone: new("Asia/Tokyo")})
		w.pass(3 * day)
		run := w.repository().Run
		w.check(run.Number == 3 && run.Started.Hour() == 18 && w.Health() == Health{All: 1}, "run %+v, %+v", run, w.Health())
		w.halt()
		w.pass(3 * day)
		w.check(w.Health().Overdue == 1, "it is not overdue without a leader")
		w.lead()
		w.pass(time.Hour)
		w.check(w.repository().Run.Number == 4 && w.Health().Overdue == 0, "missed times are made up once: %+v", w.repository().Run)
		w.node("a", cluster.NodeMissing)
		w.pass(2 * day)
		w.check(w.Health() == Health{All: 1, Overdue: 1, Failing: 1}, "%+v", w.Health())
	})
}

func TestClockJumpsBack(t *testing.T) {
	inWorld(t, func(w *world) {
		ahead := time.Now().AddDate(1, 0, 0)
		w.volume("data", "a", func(v *cluster.Volume) { v.Created = ahead })
		w.create(Settings{Schedule: new("@daily")})
		require.NoError(w.t, w.use(func(tx store.Tx, r *cluster.Repository) error {
			r.Scheduled, r.Verified, r.Retry = ahead, ahead, ahead
			return state.Repositories.Put(tx, *r)
		}))
		w.pass(day + time.Hour)
		w.expect("volume data: data", "volume data: data")
		w.check(w.repository().Verified.Before(ahead), "it is not verified for a year")
	})
}

func verifies(percent int) func(task.Request) bool {
	return func(r task.Request) bool { return r.Maintain != nil && r.Maintain.VerifyPercent == percent }
}

func prunes(r task.Request) bool { return r.Maintain != nil && r.Maintain.Prune }

func TestWeeklyMaintenanceFindsDamage(t *testing.T) {
	inWorld(t, func(w *world) {
		damage := func(text string) { w.storage.With(bucket, func(r *backuptest.Repository) { r.Damage = text }) }
		w.volume("data", "a")
		w.create(Settings{Schedule: new("@daily"), Keep: &cluster.Retention{Last: 2}})
		w.pass(Week + time.Hour)
		w.check(w.tasks(verifies(5)) == 1 && w.tasks(prunes) == 1 && len(w.backups()) == 2, "%d prunes, %d stored", w.tasks(prunes), w.stored())
		damage("pack 1234 is missing")
		w.pass(Week)
		w.check(len(w.events("RepositoryDamaged")) == 1 && w.Health().Damaged == 1, "the damage is silent")
		damage("") // the next sample misses it
		w.pass(Week)
		w.check(w.repository().Damage != "" && w.tasks(prunes) == 1 && len(w.backups()) == 9, "a damaged repository lost data: %d stored", w.stored())
		require.NoError(w.t, w.use(Verify))
		w.pass(day)
		r := w.repository()
		w.check(w.tasks(verifies(100)) == 1 && r.Damage == "" && !r.Verifying && len(w.backups()) == 2 && r.Progress.Step == "", "after a repair: %+v", r)
	})
}

func TestFailingMaintenanceDoesNotStopBackups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		w.inject(func(_ context.Context, _ string, request task.Request) error {
			if request.Maintain != nil {
				return errors.New("access denied")
			}
			return nil
		})
		for range 4 {
			w.check(w.run().Result == cluster.BackupSucceeded, "run %+v", w.repository().Run)
		}
		for _, b := range w.deleted() {
			require.NoError(w.t, w.apply(Purge, b))
		}
		w.pass(time.Minute)
		require.NoError(w.t, w.use(Verify))
		w.pass(time.Minute)
		r := w.repository()
		w.check(!r.Verifying && r.VerifiedAll.IsZero() && strings.Contains(r.Reason, "access denied") && len(w.events("RepositoryFailing")) == 1, "%+v", r)
		w.inject(nil)
		w.pass(2 * retryChore)
		w.check(w.stored() == 1 && len(w.backups()) == 1 && w.repository().Reason == "", "it has not recovered: %+v", w.repository())
	})
}

func TestRestoreInterruptsMaintenance(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{})
		w.run()
		require.NoError(w.t, w.use(Verify))
		end := w.restore(w.backups()[0], cluster.CopyRunning)
		w.pass(time.Hour)
		w.check(w.repository().Verifying, "it was verified during a restore")
		end()
		w.pass(time.Minute)
		w.check(!w.repository().VerifiedAll.IsZero(), "it was not verified afterwards")
	})
}

func TestUnsettledStoreIsLeftAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Schedule: new("@daily"), Keep: &cluster.Retention{Last: 1}})
		w.run()
		require.NoError(w.t, w.request())
		w.write(func(tx store.Tx) error { return state.Unsettle(tx, "a") })
		all := func(task.Request) bool { return true }
		before := w.tasks(all)
		w.pass(2 * Week)
		w.refused(w.deleteBackup(w.backups()[0].ID), cluster.ErrConflict, "store settle")
		w.refused(w.use(Verify), cluster.ErrConflict, "store settle")
		_, err := w.Create(w.t.Context(), cluster.Repository{Tenant: red, Name: "new", Address: bucket + "2"}, access(Settings{}))
		w.refused(err, cluster.ErrConflict, "store settle")
		w.check(w.tasks(all) == before && w.stored() == 1, "%d tasks ran", w.tasks(all)-before)
		w.write(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
		w.pass(time.Hour)
		w.check(w.repository().Run.Number == 3 && len(w.backups()) == 1, "after settling: %+v", w.repository().Run)
	})
}
