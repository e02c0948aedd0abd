package backup

import (
	"context"
	"errors"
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

func (w *world) verify() cluster.Repository {
	require.NoError(w.t, w.use(Verify))
	w.pass(time.Minute)
	return w.repository()
}

func TestNoRunToADamagedRepositorySucceeds(t *testing.T) {
	inWorld(t, func(w *world) {
		damage := func(text string) { w.storage.With(bucket, func(r *backuptest.Repository) { r.Damage = text }) }
		v := w.volume("data", "a")
		w.create(Settings{})
		first := w.run()
		damage("a pack is missing")
		w.verify()
		run := w.run()
		w.check(run.Result == cluster.BackupPartial && slices.Equal(run.Missed, []string{Unreliable}), "run %+v", run)
		w.check(w.repository().Succeeded.Equal(first.Started) && w.BackedUp(v).IsZero(), "it counts as backed up")
		damage("")
		w.verify()
		w.check(w.run().Result == cluster.BackupSucceeded && !w.BackedUp(v).IsZero(), "after a repair: %+v", w.repository())
	})
}

func TestVerificationFindsLostBackups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{})
		w.run()
		w.run()
		b := w.backups()[0]
		setPart := func(id string) {
			w.storage.With(bucket, func(r *backuptest.Repository) { r.Manifests[b.ID].Parts[0].ID = id })
		}
		states := func() (all []cluster.CopyState) {
			for _, b := range w.backups() {
				all = append(all, b.State)
			}
			return all
		}
		setPart("forgotten")
		w.check(strings.Contains(w.verify().Damage, b.Name) && len(w.events("RepositoryVerified")) == 0, "it has passed: %+v", w.repository())
		w.pass(2 * day) // a listing finds its manifest
		w.check(w.verify().Damage == "" && slices.Equal(states(), []cluster.CopyState{cluster.CopyLost, cluster.CopyReady}), "the backups are %v", states())
		setPart(b.Parts[0].ID)
		w.verify()
		w.expect("volume data: data", "volume data: data")

		w.storage.With(bucket, func(r *backuptest.Repository) { clear(r.Manifests) })
		w.check(w.verify().Damage != "", "an empty repository has passed")
		w.expect()
	})
}

func TestFailedVerificationSaysWhen(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		w.inject(func(context.Context, string, task.Request) error { return errors.New("not mounted") })
		reason := w.verify().Reason
		w.check(strings.Contains(reason, time.Now().UTC().Format(time.DateOnly)) && strings.Contains(reason, "--verify"), "the reason is %q", reason)
	})
}

func TestRunDoesNotWaitForAFailedRestore(t *testing.T) {
	inWorld(t, func(w *world) {
		failed := cluster.Restore{ID: "failed", Tenant: red, State: cluster.CopyFailed}
		w.write(func(tx store.Tx) error { return state.Restores.Add(tx, failed) })
		w.volume("data", "a", func(v *cluster.Volume) { v.Restoring = failed.ID })
		w.create(Settings{})
		run := w.run()
		w.check(run.Finished.Sub(run.Started) < patience && strings.Contains(strings.Join(run.Missed, ""), "rollback volume data --retry"), "run %+v", run)
	})
}
