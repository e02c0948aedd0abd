package lostnode

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestVolumesFromDifferentInstantsAreNotCombined(t *testing.T) {
	w := newWorld(t)
	db := w.instance("db")
	data, log := w.volume("data", db.ID), w.volume("log", db.ID)
	w.backUp(1, nil, []cluster.Volume{data})
	w.backUp(2, nil, []cluster.Volume{log})
	got := w.abandon(true).Unrestored
	if len(got) != 2 || !strings.Contains(got[0], "volume data is in backup at-1") || !strings.Contains(got[0], "volume log is in backup at-2") {
		t.Errorf("unrestored: %q", got)
	}
	w.expect(map[string]string{"db": "failed", "data": "lost", "log": "lost"})
	for b := range state.Backups.All(w.db.Latest()) {
		if !slices.Equal(b.Lost, []string{b.Parts[0].Volume}) {
			t.Errorf("backup %s is kept for %q", b.Name, b.Lost)
		}
	}
}

func TestDetachedVolumesAreRestoredFromOneInstant(t *testing.T) {
	for secondRun, want := range map[uint64]map[string]string{
		7: {"data": "available from at-2", "log": "available from at-3"},
		8: {"data": "available from at-1", "log": "available from at-1"},
	} {
		w := newWorld(t)
		db := w.instance("db")
		data, log := w.volume("data", db.ID), w.volume("log", db.ID)
		w.backUp(1, &db, []cluster.Volume{data, log})
		state.DetachVolume(&data)
		state.DetachVolume(&log)
		w.update(func(tx store.Tx) error {
			return errors.Join(state.Instances.Delete(tx, db.ID), state.Volumes.Put(tx, data), state.Volumes.Put(tx, log))
		})
		w.backUp(2, nil, []cluster.Volume{data}, func(b *cluster.Backup) { b.Run = 7 })
		w.backUp(3, nil, []cluster.Volume{log}, func(b *cluster.Backup) { b.Run = secondRun })
		w.abandon(true)
		w.expect(want)
	}
}

func TestVolumeOverADirectoryIsRestoredFromItsBackup(t *testing.T) {
	for _, filled := range []bool{false, true} {
		w := newWorld(t)
		db := w.instance("db", withImageVolume)
		w.backUp(1, &db, nil)
		v := w.volume("data", db.ID, func(v *cluster.Volume) { v.Made, v.Place.Target = false, "/var/lib/db" })
		if filled {
			db.ImageVolumes = cluster.CoveredImageVolumes
			w.update(func(tx store.Tx) error {
				err := errors.Join(state.Instances.Put(tx, db), state.FillVolume(tx, &v, db))
				return errors.Join(err, state.Volumes.Put(tx, v))
			})
		}
		if got := w.abandon(true).Unrestored; len(got) > 0 {
			t.Errorf("filled %v: unrestored: %q", filled, got)
		}
		w.expect(map[string]string{"db": "pending", "data": "attached from at-1"})
	}
}

func TestRollbackToANamesakeNeverSharesALineage(t *testing.T) {
	for _, survives := range []bool{false, true} {
		w := newWorld(t)
		v := w.volume("data", "")
		old := v
		old.ID = uuid.NewString()
		w.backUp(1, nil, []cluster.Volume{old})
		if survives {
			w.volume("undeleted", "", func(v *cluster.Volume) { v.Lineage = old.ID })
		}
		w.update(func(tx store.Tx) error {
			c, err := subject.Latest(tx, w.tenant, subject.VolumeTarget(v))
			require.NoError(t, err)
			r, err := subject.Rollback(tx, subject.VolumeTarget(v), c, subject.RollbackOptions{Discard: true})
			if !strings.Contains(strings.Join(r.Warnings, ""), "matched by its name") {
				t.Errorf("warnings: %q", r.Warnings)
			}
			return errors.Join(err, subject.Inherit(tx, r))
		})
		if got := state.Volumes.Peek(w.db.Latest(), v.ID).LineageID(); got == v.ID || (got == old.ID) == survives {
			t.Errorf("survives %v: the lineage is %s, and the copy's %s", survives, got, old.ID)
		}
	}
}

func TestRestoreWarnsOfSecretsThatChangedAfterItsBackup(t *testing.T) {
	w := newWorld(t)
	db := w.instance("db", withImageVolume, func(i *cluster.Instance) { i.Spec.Secrets = []string{"earlier", "later"} })
	b := w.backUp(2, &db, []cluster.Volume{w.volume("data", db.ID)})
	for name, after := range map[string]time.Duration{"earlier": -time.Hour, "later": time.Hour, "unused": time.Hour} {
		w.update(func(tx store.Tx) error {
			return state.Secrets.Put(tx, cluster.Secret{ID: uuid.NewString(), Tenant: w.tenant, Name: name, Version: 2, Changed: b.Taken.Add(after)})
		})
	}
	var got []string
	for _, id := range w.abandon(true).Restores {
		got = append(got, state.Restores.Peek(w.db.Latest(), id).Warnings...)
	}
	got = slices.DeleteFunc(got, func(warning string) bool { return !strings.HasPrefix(warning, "secret ") })
	const want = "secret later has changed since backup at-2, so the restored data may still expect its old value"
	if !slices.Equal(got, []string{want, want}) {
		t.Errorf("the restores of the instance and of its volume warn: %q", got)
	}
}

func TestRepeatedRecoveryStillReportsDataWithoutABackup(t *testing.T) {
	w := newWorld(t)
	w.instance("db", withImageVolume)
	if first, second := w.abandon(true).Unrestored, w.abandon(true).Unrestored; len(first) != 1 || !slices.Equal(first, second) {
		t.Errorf("unrestored: first %q, then %q", first, second)
	}
}
