package state

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestEveryConflictIsDecided(t *testing.T) {
	for op, row := range conflicts {
		for kind, cell := range row {
			if !slices.Contains([]rule{allow, refuse, wait, block}, cell) {
				t.Errorf("operation %d has no rule for activity %d", op, kind)
			}
		}
	}
}

func TestActivitiesAreDerivedFromRows(t *testing.T) {
	f := newFixture(t)
	source := f.source("source", nil)
	f.source("copy", func(v *cluster.Volume) { v.Source, v.Made, v.State = source.ID, false, cluster.VolumeCreating })
	idle := f.source("idle", nil)
	f.source("lost", func(v *cluster.Volume) { v.Source, v.Made, v.State = idle.ID, false, cluster.VolumeLost })
	of := func(id string) cluster.Subject { return cluster.Subject{Volumes: []cluster.Volume{{ID: id}}} }
	f.must(func(tx store.Tx) error {
		return errors.Join(
			Restores.Put(tx, cluster.Restore{ID: "running", State: cluster.CopyRunning}),
			Restores.Put(tx, cluster.Restore{ID: "failed", State: cluster.CopyFailed}),
			Moves.Put(tx, cluster.Move{ID: "new", Phase: cluster.MoveCommitted, Instances: []string{"moved"}}),
			Moves.Put(tx, cluster.Move{ID: "old", Phase: cluster.MoveDone, Instances: []string{"stuck"}, Finished: time.Now().Add(-time.Hour)}),
			Snapshots.Put(tx, cluster.Snapshot{ID: "running", State: cluster.CopyRunning, Subject: of("in-snapshot")}),
			Snapshots.Put(tx, cluster.Snapshot{ID: "pending", State: cluster.CopyPending, Subject: of(idle.ID)}),
			Backups.Put(tx, cluster.Backup{ID: "running", State: cluster.CopyRunning, Subject: of("in-backup")}))
	})
	f.must(func(tx store.Tx) error {
		volume := func(v cluster.Volume) Activities { return VolumeActivities(tx, v) }
		instance := func(i cluster.Instance) Activities { return InstanceActivities(tx, i) }
		const none = activityCount
		before := tx.Operations()
		for want, examples := range [...][]Activities{
			restoring:         {volume(cluster.Volume{Restoring: "running"}), instance(cluster.Instance{Restoring: "running"})},
			restoreFailed:     {volume(cluster.Volume{Restoring: "failed"})},
			arriving:          {volume(cluster.Volume{Arriving: "new"}), instance(cluster.Instance{Arriving: "new"}), CopyActivities("", "new")},
			resuming:          {instance(cluster.Instance{ID: "stuck", Resuming: true})},
			startingAfterMove: {instance(cluster.Instance{ID: "moved", State: cluster.Starting})},
			resizing:          {volume(cluster.Volume{Growing: true})},
			copied:            {volume(source)},
			captured:          {volume(cluster.Volume{ID: "in-snapshot"}), volume(cluster.Volume{ID: "in-backup"})},
			none:              {volume(idle), instance(cluster.Instance{ID: "moved"}), instance(cluster.Instance{ID: "stuck", State: cluster.Starting})},
		} {
			if len(examples) == 0 {
				t.Errorf("activity %d has no example", want)
			}
			for k, a := range examples {
				for kind := range activityCount {
					if c := a.find(kind); (c != nil) != (kind == activity(want)) || c != nil && !errors.Is(c.refusal, cluster.ErrConflict) {
						t.Errorf("example %d of activity %d: looking for activity %d finds %+v", k, want, kind, c)
					}
				}
			}
		}
		if added := tx.Operations() - before; added != 0 {
			t.Errorf("looking has added %d operations to the transaction", added)
		}
		return nil
	})
}

// An instance would write to the volume while its node reads it, and so tear the copy.
func TestSourceIsNotAttachedDuringItsCopy(t *testing.T) {
	f := newFixture(t)
	source := f.source("data", nil)
	f.source("copy", func(v *cluster.Volume) { v.Source, v.Made, v.State = source.ID, false, cluster.VolumeCreating })
	err := f.try(f.admitting(copier(cluster.KindContainer, cluster.VolumeSpec{Volume: "data", Target: "/data"}), 1, new(cluster.Batch)))
	if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "is being copied") {
		t.Errorf("got %v, want a conflict with the copy", err)
	}
}
