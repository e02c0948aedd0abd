package usecase

import (
	"fmt"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// Each step of an update must fit into one transaction.
func TestServiceWithTheMostMounts(t *testing.T) {
	require.Slow(t)
	for name, entry := range map[string]func(w *world, name string) cluster.VolumeSpec{
		"shared": func(w *world, name string) cluster.VolumeSpec {
			return cluster.VolumeSpec{Volume: w.volume(name).Name, Shared: true}
		},
		"own": func(*world, string) cluster.VolumeSpec { return cluster.VolumeSpec{SizeMiB: 1} },
		"copied": func(w *world, name string) cluster.VolumeSpec {
			image := activeImage(w.tenant.ID)
			image.ID, image.Name, image.Format = uuid.NewString(), name, cluster.FormatTar
			w.write(func(tx store.Tx) error { return state.Images.Add(tx, image) })
			return cluster.VolumeSpec{Image: name, Ephemeral: true}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.services = true
				w.restart()
				spec := containerSpec()
				for n := range cluster.MaxMountsPerInstance {
					v := entry(w, fmt.Sprint("v", n))
					v.Target = fmt.Sprint("/v", n)
					spec.Volumes = append(spec.Volumes, v)
				}
				w.rollOut(spec, func() {})
				spec.Image = "busybox:2"
				w.rollOut(spec, func() {})
				spec.Requirements.MemoryMiB = 100
				w.rollOut(spec, func() {})
				for _, i := range w.instances() {
					if mounts := state.MountsOf(w.db.Latest(), i.ID); len(mounts) != cluster.MaxMountsPerInstance {
						w.t.Errorf("%s has %d mounts", i.Name, len(mounts))
					}
				}
			})
		})
	}
}
