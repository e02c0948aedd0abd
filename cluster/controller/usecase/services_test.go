package usecase

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// rollOut puts a service of two instances, and follows its update to the end. It calls each after
// every change of the store. The fake CNCIs do not probe, so it records their verdicts itself.
func (w *world) rollOut(spec cluster.WorkloadSpec, each func()) {
	w.t.Helper()
	require.NoError(w.t, w.putShop(spec))
	var seen store.Revision
	w.until("the update is complete", func() bool {
		if now := w.db.Latest().Revision(); now != seen {
			seen = now
			each()
		}
		if _, err := w.db.Update(w.ctx, passProbes); err != nil {
			w.t.Fatal(err)
		}
		s, _ := state.Services.Find(w.db.Latest(), w.tenant.ID, "shop")
		return s.Rollout.State == cluster.RolloutComplete && service.StatusOf(w.db.Latest(), s).Settled && len(w.instances()) == 2 && w.fake.live() == 2
	})
}

// putShop requests two instances of a workload.
func (w *world) putShop(spec cluster.WorkloadSpec) error {
	recipe, err := w.c.NewWorkload(w.tenant.ID, WorkloadRequest{Name: "shop", Spec: spec})
	if err != nil {
		return err
	}
	return w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error {
		_, err := service.Put(tx, w.c.site, service.Request{
			Tenant: w.tenant.ID, Name: "shop", Workload: "shop", Recipe: &recipe,
			Spec: cluster.ServiceSpec{Count: 2, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}},
		})
		return err
	})
}

func passProbes(tx store.Tx) error {
	for i := range state.Instances.All(tx) {
		if i.Service != "" && state.Runs(i) && !i.Ready() {
			i.Probe = cluster.Verdict{Status: cluster.HealthPassing, Since: time.Now()}
			return state.Instances.Put(tx, i)
		}
	}
	return nil
}

// A request waits for a service that is being deleted, unless that cannot help it.
func TestPutRightAfterDelete(t *testing.T) {
	inWorld(t, func(w *world) {
		w.fake.with(func() { w.fake.pace = 25 * time.Millisecond })
		w.services = true
		w.restart()
		w.rollOut(containerSpec(), func() {})
		old, _ := state.Services.Find(w.db.Latest(), w.tenant.ID, "shop")
		require.NoError(t, w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error { return service.Delete(tx, new(old)) }))
		begun := time.Now()
		err := w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error { return service.RollBack(tx, w.c.site, new(old), false) })
		if waited := time.Since(begun); err == nil || waited > 0 {
			t.Errorf("a rollback without a previous revision: %v after %s", err, waited)
		}
		w.rollOut(containerSpec(), func() {})
	})
}

func TestUpdateSurvivesAFaultAtEveryStep(t *testing.T) {
	require.Slow(t)
	faults := map[string]func(w *world, node string){
		"controller": func(w *world, _ string) { w.restart() },
		"scheduler": func(w *world, _ string) {
			w.fake.with(func() { w.fake.queue = nil })
			w.r.Disconnected(w.ctx, ssntp.ErrSuperseded)
			w.fake.attach(halves{w.c, w.r})
		},
		"node": func(w *world, node string) {
			w.fake.disconnect(node)
			time.Sleep(time.Minute) // beyond the grace period
			w.fake.reconnect(node)
		},
	}
	for name, fault := range faults {
		for drain, floor := range map[cluster.DrainOrder]int{cluster.StopFirst: 1, cluster.StartFirst: 2} {
			for at, more := 1, true; more && !t.Failed(); at++ {
				inWorld(t, func(w *world) {
					w.fake.with(func() { w.fake.pace = 25 * time.Millisecond }) // so that each step is seen
					w.fake.addNode(2)
					w.services = true
					w.restart()
					spec := containerSpec()
					spec.Drain = drain
					w.rollOut(spec, func() {})
					node, step := w.instance("shop-1").Node, 0
					spec.Image = "busybox:2"
					w.rollOut(spec, func() {
						if step++; step == at {
							fault(w, node)
						}
						ready := slices.DeleteFunc(w.instances(), func(i cluster.Instance) bool { return !i.Ready() })
						if len(ready) < floor && (name != "node" || step < at) {
							t.Errorf("%s, %s fails at step %d: %d are ready at step %d", drain, name, at, len(ready), step)
						}
					})
					more = step >= at
					if slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool { return i.Spec.Image != spec.Image }) || name == "controller" && step < 5 {
						t.Errorf("%s, %s fails at step %d of %d: %+v", drain, name, at, step, w.instances())
					}
				})
			}
		}
	}
}

func TestStopAndStartDuringAnUpdate(t *testing.T) {
	inWorld(t, func(w *world) {
		w.services = true
		w.restart()
		w.rollOut(containerSpec(), func() {})
		w.services = false
		w.restart()
		i := w.instances()[0]
		_, err := w.db.Update(w.ctx, func(tx store.Tx) error { // as the update does that adds a volume
			s, _ := state.Services.Get(tx, i.Service)
			s.Current.Spec.Volumes = []cluster.VolumeSpec{{SizeMiB: 1, Target: "/db"}}
			i.Spec.Volumes, i.Desired, i.Member.Trial, i.Member.Restarting = s.Current.Spec.Volumes, cluster.WantStopped, time.Now(), true
			return errors.Join(state.Services.Put(tx, s), state.Instances.Put(tx, i))
		})
		require.NoError(t, err)
		_, err = w.c.StopInstance(w.ctx, w.tenant.ID, i.ID)
		require.NoError(t, err)
		w.until("it has stopped, and its service will not start it", func() bool {
			now, _ := state.Instances.Get(w.db.Latest(), i.ID)
			return now.State == cluster.Stopped && !now.Member.Restarting
		})
		_, err = w.c.StartInstance(w.ctx, w.tenant.ID, i.ID)
		require.NoError(t, err)
		if mounts := state.MountsOf(w.db.Latest(), i.ID); len(mounts) != 1 {
			t.Errorf("it starts with the mounts %v", mounts)
		}
	})
}
