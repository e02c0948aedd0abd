package lostnode

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestDamagedRepositoryGivesWayOnlyToARecentBackup(t *testing.T) {
	for older, want := range map[time.Duration]struct{ from, warning string }{
		-time.Minute: {"backup at-1", ""},
		time.Minute:  {"backup at-1", "instead of the newer backup at-2"},
		time.Hour:    {"backup at-2", "repository broken is damaged"},
	} {
		w := newWorld(t)
		w.update(func(tx store.Tx) error {
			return state.Repositories.Put(tx, cluster.Repository{ID: "broken", Name: "broken", Tenant: w.tenant, Damage: "a pack is missing"})
		})
		data := []cluster.Volume{w.volume("data", "")}
		damaged := w.backUp(2, nil, data, func(b *cluster.Backup) { b.Repository = "broken" })
		w.backUp(1, nil, data, func(b *cluster.Backup) { b.Taken = damaged.Taken.Add(-older) })
		latest, err := subject.Latest(w.db.Latest(), w.tenant, subject.VolumeTarget(data[0]))
		require.NoError(t, err)
		restores := w.abandon(true).Restores
		r, _ := state.Restores.Get(w.db.Latest(), restores[0])
		warnings := strings.Join(r.Warnings, "")
		if latest.Title != want.from || r.From != want.from || !strings.Contains(warnings, want.warning) || (warnings == "") != (want.warning == "") {
			t.Errorf("%s older: latest is %s, and the restore is from %s with %q", older, latest.Title, r.From, r.Warnings)
		}
	}
}

func TestRepeatedAbandonReportsTheUnfinishedRestores(t *testing.T) {
	w := newWorld(t)
	for hour, name := range []string{"done", "failed"} {
		w.backUp(hour, nil, []cluster.Volume{w.volume(name, "")})
	}
	first := w.abandon(true).Restores
	done, _ := state.Restores.Get(w.db.Latest(), first[0])
	failed, _ := state.Restores.Get(w.db.Latest(), first[1])
	done.Finished, failed.State = midnight, cluster.CopyFailed
	w.update(func(tx store.Tx) error {
		unrelated := cluster.Restore{ID: "unrelated", Tenant: w.tenant}
		return errors.Join(state.Restores.Put(tx, done), state.Restores.Put(tx, failed), state.Restores.Put(tx, unrelated))
	})
	if again := w.abandon(true).Restores; !slices.Equal(again, first[1:]) {
		t.Errorf("got %q, want %q", again, first[1:])
	}
	if err := subject.CheckUnused(w.db.Latest(), w.tenant, failed.Source.Backup); err == nil || !strings.Contains(err.Error(), "rollback "+failed.Target+" --retry") {
		t.Errorf("the refusal to delete its backup is %v", err)
	}
}
