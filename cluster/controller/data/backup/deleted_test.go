package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// deleted are the repository's deleted backups, the newest first.
func (w *world) deleted() []cluster.Backup {
	return slices.SortedFunc(state.DeletedBackups.By(w.Store.Latest(), state.ByRepository, w.id), newestFirst)
}

func (w *world) apply(do func(store.Tx, *cluster.Backup) error, b cluster.Backup) error {
	return w.try(func(tx store.Tx) error { return do(tx, new(b)) })
}

func (w *world) expectCounts(listed, deleted int) {
	w.t.Helper()
	if got, want := [3]int{len(w.backups()), len(w.deleted()), w.stored()}, [3]int{listed, deleted, listed + deleted}; got != want {
		w.t.Fatalf("listed, deleted and stored backups: got %v, want %v", got, want)
	}
}

func TestExpiredBackupCanBeUndeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		w.run()
		good := w.backups()[0]
		w.run()
		w.check(strings.Contains(strings.Join(w.events("BackupsExpired"), ""), good.Name), "no event names it")
		w.pass(Week - time.Hour) // with daily listings
		w.expectCounts(1, 1)
		require.NoError(w.t, w.apply(Undelete, w.deleted()[0]))
		w.pass(Week - time.Hour)
		w.run()
		w.expectCounts(2, 1)
		w.check(w.backups()[0].ID == good.ID && w.backups()[0].State == cluster.CopyReady, "it has expired again")
		w.pass(time.Hour)
		w.run()
		w.expectCounts(1, 3)
		w.pass(Week)
		w.expectCounts(1, 0)
	})
}

func TestPurgeFreesSpaceAtOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{})
		for range 40 {
			w.run()
		}
		update := func(settings Settings) {
			_, err := w.Update(w.t.Context(), red, "offsite", settings, false, anyVersion)
			require.NoError(w.t, err)
			w.pass(time.Minute)
		}
		update(Settings{Keep: &cluster.Retention{Last: 2}})
		w.run()
		w.check(len(w.events("BackupsExpired")) == 2, "they expired in %d batches", len(w.events("BackupsExpired")))
		require.NoError(w.t, w.apply(Purge, w.backups()[0]))
		require.NoError(w.t, w.apply(Purge, w.deleted()[0]))
		w.refused(w.apply(Undelete, w.deleted()[0]), cluster.ErrConflict, "being erased")
		w.pass(time.Minute)
		w.expectCounts(1, 38)
		update(Settings{Purge: true})
		w.expectCounts(1, 0)
		w.check(w.tasks(prunes) == 2, "it was pruned %d times", w.tasks(prunes))
	})
}

func TestDamageKeepsDeletedBackups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{})
		w.run()
		id := w.backups()[0].ID
		w.storage.With(bucket, func(r *backuptest.Repository) { r.Manifests[id].Parts[0].ID = "forgotten" })
		w.verify()
		require.NoError(w.t, w.deleteBackup(id))
		_, err := w.Update(w.t.Context(), red, "offsite", Settings{Purge: true}, false, anyVersion)
		w.refused(err, cluster.ErrConflict, "damaged")
		w.pass(Week + day)
		w.expectCounts(0, 1)
		require.NoError(w.t, w.apply(Undelete, w.deleted()[0]))
		w.check(w.backups()[0].State == cluster.CopyLost, "an incomplete backup is %s", w.backups()[0].State)
	})
}

func TestDeletedBackupsAreBounded(t *testing.T) {
	require.Push(t)
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Schedule: new("* * * * *"), Keep: &cluster.Retention{Last: 1}})
		w.pass(3*time.Hour + 30*time.Second)
		w.expectCounts(1, keptInFull+2)
		w.check(w.deleted()[keptInFull+1].Run == 1, "later runs have displaced the first")
		w.write(func(tx store.Tx) error {
			return state.SetAllowances(tx, red, map[string]cluster.Limit{"stored_deleted_backups": keptInFull})
		})
		w.refused(w.deleteBackup(w.backups()[0].ID), cluster.ErrOverQuota, "--purge")
		w.pass(time.Minute)
		w.expectCounts(1, keptInFull+2)
		w.check(len(w.events("BackupsPurged")) == 1 && w.repository().Run.Result == cluster.BackupSucceeded, "run %+v", w.repository().Run)
	})
}
