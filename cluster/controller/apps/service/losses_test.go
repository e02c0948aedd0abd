package service

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// useVolumes gives all volumes data.
func (w *world) useVolumes() {
	for v := range state.Volumes.All(w.db.Latest()) {
		edit(w, state.Volumes.Table, v.ID, func(v *cluster.Volume) { v.Made = true })
	}
}

func TestRefusalsNameAllThatForcePermits(t *testing.T) {
	logs, moved := cluster.VolumeSpec{SizeMiB: 1, Target: "/logs"}, cluster.VolumeSpec{SizeMiB: 1, Target: "/logs2"}
	scratch := cluster.VolumeSpec{SizeMiB: 1, Target: "/conf", Ephemeral: true}
	for name, c := range map[string]struct {
		spec  cluster.WorkloadSpec
		count int
		want  string
	}{
		"replaced":    {container("postgres", stopFirst, moved, scratch), 2, "discarded: the VOLUME data of web-1, the VOLUME data of web-2"},
		"scaled away": {container("postgres", stopFirst, moved), 1, "discarded: the VOLUME data of web-2"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(complete, container("postgres", stopFirst, logs), 2)
				w.useVolumes()
				err := w.put(c.spec, c.count)
				w.refused(err, "which has its data")
				w.refused(err, c.want)
				w.must(func(tx store.Tx) error {
					recipe := cluster.Workload{ID: uuid.NewString(), Name: "web", Tenant: tenant, Spec: c.spec.WithDefaults()}
					result, err := Put(tx, w.env.Site, Request{
						Tenant: tenant, Name: "web", Workload: "web", Recipe: &recipe, Spec: cluster.ServiceSpec{Count: c.count}, Force: true,
					})
					if notes := strings.Join(result.Notes, "\n"); !strings.Contains(notes, c.want) || !strings.Contains(notes, "at /logs,") {
						t.Errorf("the notes are %q", notes)
					}
					return err
				})
			})
		})
	}
	t.Run("rolled back", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.deploy(complete, container("postgres", stopFirst), 1)
			w.deploy(complete, container("postgres", stopFirst, logs, scratch), 1, forced)
			err := w.rollBack(false)
			w.refused(err, "does not have volume")
			w.refused(err, "discarded: the VOLUME data of web-1")
		})
	})
}

func TestMountsAreComparedWithWhatInstancesRun(t *testing.T) {
	inWorld(t, func(w *world) {
		db := cluster.VolumeSpec{SizeMiB: 1, Target: "/db"}
		w.deploy(complete, container("postgres", stopFirst), 1)
		w.ok(w.put(container("postgres", stopFirst, db), 1))
		db.ReadOnly = true
		w.refused(w.put(container("postgres", stopFirst, db), 1), "the new mount at /db may hide it")
		w.plan() // it has the revision now, but no copy yet
		w.refused(w.put(container("postgres", stopFirst, db), 1), "the new mount at /db may hide it")
	})
}

func TestWaitingUpdateIsRefusedOnceItsVolumeIsUsed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("postgres", stopFirst), 1)
		w.must(func(tx store.Tx) error {
			return state.Volumes.Add(tx, cluster.Volume{
				ID:      uuid.NewString(),
				Tenant:  tenant,
				Name:    "data",
				SizeMiB: 1,
				Content: cluster.ContentFiles,
				State:   cluster.VolumeAvailable,
			})
		})
		spec := container("postgres", stopFirst, cluster.VolumeSpec{Volume: "data", Target: "/db"})
		w.ok(w.put(spec, 1))
		w.ok(w.put(spec, 1))
		w.useVolumes()
		w.refused(w.put(spec, 1), "volume data has been used")
		w.ok(w.put(spec, 1, forced))
	})
}

func TestWaitingUpdateReservesItsEmptyVolume(t *testing.T) {
	outer := cluster.VolumeSpec{SizeMiB: 1, Target: "/srv"}
	for name, c := range map[string]struct {
		image, target string
		force, want   bool
	}{
		"over VOLUME data":      {image: "postgres", target: "/db", want: true},
		"inside another volume": {image: "nginx", target: "/srv/files", want: true},
		"over no data":          {image: "nginx", target: "/srv2"},
		"forced":                {image: "postgres", target: "/db", force: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(complete, container(c.image, stopFirst, outer), 1)
				v := cluster.Volume{ID: uuid.NewString(), Tenant: tenant, Name: "data", SizeMiB: 1, State: cluster.VolumeAvailable}
				w.must(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
				spec := container(c.image, stopFirst, outer, cluster.VolumeSpec{Volume: "data", Target: c.target})
				w.ok(w.put(spec, 1, func(r *Request) { r.Force = c.force }))
				other := cluster.Instance{ID: uuid.NewString(), Tenant: tenant, Kind: cluster.KindContainer}
				err := w.try(func(tx store.Tx) error {
					return w.env.Site.AttachVolume(tx, new(v), other, cluster.VolumePlace{Target: "/mnt"})
				})
				if c.want {
					w.refused(err, "must stay empty until it has a copy of the data of instance web-1")
				} else {
					w.ok(err)
				}
				w.settle(complete)
			})
		})
	}
}

func TestRenameThatDropsAVolume(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("postgres", stopFirst, cluster.VolumeSpec{SizeMiB: 1, Target: "/db"}), 1, func(r *Request) { r.Spec.Project = "shop" })
		w.useVolumes()
		w.must(func(tx store.Tx) error { return RememberMounts(tx, w.service()) })
		renamed := w.service()
		renamed.Name, renamed.Current.Spec.Volumes = "kv", nil
		unnamed := func(cluster.Volume, cluster.LastMount) bool { return false }
		_, err := CheckRename(w.db.Latest(), renamed, unnamed, []string{"web"}, false)
		w.refused(err, "it would get no volume in place of")
		_, err = CheckRename(w.db.Latest(), renamed, unnamed, nil, false)
		w.ok(err)
	})
}
