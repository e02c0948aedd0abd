package usecase

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

// editSite gives the image "site" another content, which is larger by some bytes.
func (w *world) editSite(digit string, more int64) (digest string) {
	digest = "sha256:" + strings.Repeat(digit, 64)
	w.write(func(tx store.Tx) error {
		image, err := state.Images.Find(tx, w.tenant.ID, "site")
		image.Digest, image.DiskBytes = digest, image.DiskBytes+more
		return errors.Join(err, state.Images.Put(tx, image))
	})
	return digest
}

// leaveRoom sets the tenant's volume and disk quotas to its current usage plus the given amounts.
func (w *world) leaveRoom(volumes, diskMiB int64) {
	w.write(func(tx store.Tx) error {
		tenant, usage, err := state.QuotaOf(tx, w.tenant.ID)
		tenant.Quota.Volumes, tenant.Quota.DiskMiB = cluster.Limit(usage.Volumes+volumes), cluster.Limit(usage.DiskMiB+diskMiB)
		return errors.Join(err, state.Tenants.Put(tx, tenant))
	})
}

// expectSameRoots fails unless the instances are the earlier ones, with their root file systems.
func (w *world) expectSameRoots(earlier []cluster.Instance) {
	w.t.Helper()
	for _, was := range earlier {
		now, err := state.Instances.Get(w.db.Latest(), was.ID)
		if err != nil || now.Root != was.Root || now.Generation <= was.Generation {
			w.t.Fatalf("%s has root %d and generation %d after %d and %d: %v", was.Name, now.Root, now.Generation, was.Root, was.Generation, err)
		}
	}
}

func TestEditedMountsKeepRootFileSystems(t *testing.T) {
	inWorld(t, func(w *world) {
		w.services = true
		w.restart()
		spec := w.siteSpec("/site")
		spec.Files = []cluster.File{{Target: "/conf", Content: "old"}}
		w.rollOut(spec, func() {})
		w.leaveRoom(0, 0)

		before := w.instances()
		spec.Files = []cluster.File{{Target: "/conf", Content: "new"}}
		w.rollOut(spec, func() {})
		w.expectSameRoots(before)

		before = w.instances()
		digest := w.editSite("1", 0)
		w.rollOut(spec, func() {})
		w.expectSameRoots(before)
		for _, i := range before {
			if mounts := state.MountsOf(w.db.Latest(), i.ID); len(mounts) != 1 || mounts[0].Volume.Image.Digest != digest {
				w.t.Errorf("%s mounts %+v", i.Name, mounts)
			}
		}
		w.until("the old copies are given back", func() bool {
			_, usage, _ := state.QuotaOf(w.db.Latest(), w.tenant.ID)
			return usage.Volumes == 2
		})

		w.editSite("2", 1<<30)
		if err := w.putShop(spec); !errors.Is(err, cluster.ErrOverQuota) {
			w.t.Errorf("copies beyond the quota must be refused before an instance stops, but the error is %v", err)
		}
	})
}

// The tenant may use up its quota after an update was accepted.
func TestInstanceKeepsRunningUntilItsVolumesFit(t *testing.T) {
	for name, edit := range map[string]func(*world, *cluster.WorkloadSpec){
		"a larger copy": func(w *world, _ *cluster.WorkloadSpec) { w.editSite("1", 1<<30) },
		"a new volume": func(_ *world, spec *cluster.WorkloadSpec) {
			spec.Volumes = append(slices.Clone(spec.Volumes), cluster.VolumeSpec{Target: "/data", SizeMiB: 64})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				spec := w.siteSpec("/site")
				w.serveOnFirstNode(spec)
				before := w.instances()
				edit(w, &spec)
				require.NoError(w.t, w.putShop(spec))
				w.until("one instance is updated", func() bool {
					return slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool {
						return i.Generation > before[0].Generation && i.State == cluster.Active
					})
				})
				w.leaveRoom(0, 0)
				w.until("the update is blocked", func() bool {
					w.write(passProbes)
					return w.hasEvent("ServiceBlocked") > 0
				})
				if active := w.count(cluster.Active); active != 2 {
					t.Fatalf("%d of 2 instances run", active)
				}
				w.leaveRoom(2, 4096)
				w.rollOut(spec, func() {})
				w.expectSameRoots(before)
			})
		})
	}
}

// The node is evacuated or lost during a rolling restart, before the second replica has restarted.
func TestEditedMountsFollowInstancesToAnotherNode(t *testing.T) {
	for name, lost := range map[string]bool{"evacuated": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				spec := w.siteSpec("/site")
				first, second := w.serveOnFirstNode(spec)
				w.fake.with(func() { w.fake.pace = time.Second })
				digest := w.editSite("1", 0)
				require.NoError(w.t, w.putShop(spec))
				w.until("an instance restarts", func() bool {
					return slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool { return i.Member.Restarting })
				})
				if lost {
					w.fake.disconnect(first)
					w.untilNode(first, cluster.NodeMissing)
					w.fake.with(func() {
						clear(w.fake.nodes[first].instances)
						clear(w.fake.agents)
					})
				}
				w.evacuate(first, lost)
				w.untilTwoServeOn(second)
				w.rollOut(spec, func() {})
				for _, i := range w.instances() {
					if mounts := state.MountsOf(w.db.Latest(), i.ID); len(mounts) != 1 || mounts[0].Volume.Image.Digest != digest {
						t.Errorf("%s mounts %+v", i.Name, mounts)
					}
				}
			})
		})
	}
}

// A script that was edited while its service was stopped must not run in its old version.
func TestStoppedInstanceStartsWithEditedMounts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.services = true
		w.restart()
		spec := containerSpec()
		spec.Files = []cluster.File{{Target: "/script", Content: "old"}}
		w.rollOut(spec, func() {})
		before := w.instances()
		_, err := w.c.StopInstance(w.ctx, w.tenant.ID, before[0].ID)
		require.NoError(w.t, err)
		w.untilState(cluster.Stopped, 1)
		spec.Files = []cluster.File{{Target: "/script", Content: "new"}}
		require.NoError(w.t, w.putShop(spec))
		w.until("the other instance is updated", func() bool {
			w.write(passProbes)
			s, _ := state.Services.Find(w.db.Latest(), w.tenant.ID, "shop")
			return s.Rollout.State == cluster.RolloutComplete
		})

		w.fake.with(func() {
			w.fake.onStart = func(_ string, s payload.Start) (cluster.State, string, bool) {
				if content := s.Spec.Files[0].Content; content != "new" {
					w.t.Errorf("%s starts with the %s script", s.Name, content)
				}
				return "", "", false
			}
		})
		_, err = w.c.StartInstance(w.ctx, w.tenant.ID, before[0].ID)
		require.NoError(w.t, err)
		w.untilState(cluster.Active, 2)
		w.expectSameRoots(before)
	})
}
