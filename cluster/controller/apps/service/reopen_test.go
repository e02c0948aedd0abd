package service

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestEditOfAStoppedServiceIsTriedWhenItStarts(t *testing.T) {
	start := func(w *world) {
		edit(w, state.Instances.Table, w.instance("web-1").ID, func(i *cluster.Instance) { state.Restart(i, time.Now()) })
	}
	for name, c := range map[string]struct {
		image  string
		revive func(*world)
	}{
		"started":         {"v1", start},
		"with a new root": {"postgres:1", start},
		"deleted":         {"v1", func(w *world) { w.deleteInstance(w.instance("web-1")) }},
	} {
		for port, want := range map[int]cluster.RolloutState{80: complete, wrongPort: rolledBack} {
			t.Run(name+"/"+string(want), func(t *testing.T) {
				inWorld(t, func(w *world) {
					spec := container(c.image, stopFirst)
					rollsBack := func(r *Request) { r.Spec.Update.OnFailure = cluster.RollBackOnFailure }
					w.deploy(complete, spec, 1, rollsBack)
					edit(w, state.Instances.Table, w.instance("web-1").ID, func(i *cluster.Instance) { i.Desired = cluster.WantStopped })
					w.run(2)
					spec.Command, spec.Health = []string{"other"}, &cluster.Health{Port: port}
					w.ok(w.put(spec, 1, rollsBack))
					w.run(2)
					c.revive(w)
					for n := 0; !StatusOf(w.db.Latest(), w.service()).Settled && n < 10; n++ {
						w.run(1)
					}
					if r := w.service().Rollout; r.State != cluster.RolloutUpdating {
						w.Fatalf("the update is %s before %s has passed its trial", r.State, w.summary())
					}
					w.settle(want)
				})
			})
		}
	}
}
