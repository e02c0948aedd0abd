package lostnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestVolumeWithManyInstances(t *testing.T) {
	w := newWorld(t)
	var mounts []cluster.VolumeMount
	for n := range cluster.MaxVolumeMounts {
		mounts = append(mounts, cluster.VolumeMount{Instance: w.instance(fmt.Sprint("web-", n)).ID, Place: cluster.VolumePlace{Target: "/data", Shared: true}})
	}
	shared := func(v *cluster.Volume) { v.State = cluster.VolumeAttached; v.SetMounts(mounts) }
	w.backUp(1, nil, []cluster.Volume{w.volume("saved", "", shared)})
	w.volume("unsaved", "", shared)
	if got := w.abandon(true); got.Restored != 1 || !slices.Equal(got.Unrestored, []string{"volume unsaved of tenant blue: it has no backup"}) {
		t.Errorf("got %+v", got)
	}
}

func TestSharersWithManyLostCaches(t *testing.T) {
	w := newWorld(t)
	var mounts []cluster.VolumeMount
	for n := range store.MaxOperations {
		i := w.instance(fmt.Sprint("web-", n))
		w.volume("cache-"+i.Name, i.ID, func(v *cluster.Volume) { v.NoBackup = true })
		mounts = append(mounts, cluster.VolumeMount{Instance: i.ID, Place: cluster.VolumePlace{Target: "/data", Shared: true}})
	}
	w.backUp(1, nil, []cluster.Volume{w.volume("saved", "", func(v *cluster.Volume) { v.State = cluster.VolumeAttached; v.SetMounts(mounts) })})
	if got := w.abandon(true); got.Restored != 1 || len(got.Unrestored) == 0 || !strings.Contains(got.Unrestored[0], "cache-") {
		t.Errorf("got %+v, want the shared volume restored, and the remaining caches named", got)
	}
}

func TestRelocateWithoutCephGivesUpItsCopies(t *testing.T) {
	w := newWorld(t)
	of := cluster.Subject{Volumes: []cluster.Volume{w.volume("disk", "", inCeph)}}
	w.update(func(tx store.Tx) error {
		return errors.Join(
			state.Snapshots.Put(tx, cluster.Snapshot{ID: uuid.NewString(), Tenant: w.tenant, State: cluster.CopyReady, Subject: of}),
			state.Deletions.Put(tx, cluster.Deletion{ID: uuid.NewString(), Tenant: w.tenant, Subject: of}))
	})
	_, err := Relocate(t.Context(), w.db, Site{})
	require.NoError(t, err)
	// Deleting a snapshot with a volume in Ceph waits for a node that reaches it.
	if s, _ := state.Snapshots.Last(w.db.Latest()); s.State != cluster.CopyLost || s.Subject.Volumes[0].Shared() || state.Deletions.Len(w.db.Latest()) > 0 {
		t.Errorf("the snapshot is %+v, beside %d deletions", s, state.Deletions.Len(w.db.Latest()))
	}
}
