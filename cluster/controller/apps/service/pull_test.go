package service

import (
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestFailedPullFallsBackToTheNodesImage(t *testing.T) {
	for name, c := range map[string]struct {
		drain  cluster.DrainOrder
		fails  cluster.State
		edited bool
		want   cluster.RolloutState
	}{
		"denied":       {cluster.StopFirst, cluster.Failed, false, cluster.RolloutRolledBack},
		"unreachable":  {cluster.StopFirst, cluster.Starting, false, cluster.RolloutRolledBack},
		"starts first": {cluster.StartFirst, cluster.Starting, false, cluster.RolloutRolledBack},
		"with an edit": {cluster.StopFirst, cluster.Failed, true, cluster.RolloutPaused},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				pauses := func(r *Request) { r.Spec.Update.OnFailure = cluster.PauseOnFailure }
				pull := func(tx store.Tx, s *cluster.Service) error { return Restart(tx, w.env.Site, s, Restarting{Pull: true}) }
				spec := container("web", c.drain)
				w.deploy(cluster.RolloutComplete, spec, 2, pauses)
				w.ok(w.act(pull)) // so the revision to return to has pulled, too
				w.settle(cluster.RolloutComplete)
				if c.edited {
					spec.Command = []string{"other"}
					w.ok(w.put(spec, 2, pauses))
				}
				w.ok(w.act(pull))
				for range 18 { // less than the deadline
					w.run(1)
					for _, i := range w.instances() {
						if i.Spec.Pull == cluster.PullAlways && i.Desired == cluster.WantActive {
							edit(w, state.Instances.Table, i.ID, func(i *cluster.Instance) {
								state.Enter(i, c.fails, "image web: pull: no", time.Now())
								i.Cause = cluster.CausePull
							})
						}
					}
				}
				if r := w.service().Rollout; r.State != c.want || w.ready() != 2 || !strings.Contains(r.Reason, "repeat --pull") {
					w.Fatalf("the update is %+v, with %s", r, w.summary())
				}
				if c.edited {
					w.ok(w.act(Resume))
					w.settle(cluster.RolloutComplete)
				}
			})
		})
	}
}

func TestEditAfterAPullNeedsNoRegistry(t *testing.T) {
	inWorld(t, func(w *world) {
		spec := container("web", stopFirst)
		w.deploy(complete, spec, 1)
		w.deploy(complete, spec, 1, func(r *Request) { r.Pull = true })
		spec.Command = []string{"other"}
		w.ok(w.put(spec, 1))
		for range 10 {
			w.run(1)
			for _, i := range w.instances() {
				if i.Spec.Pull == cluster.PullAlways {
					t.Fatalf("%s cannot start without its registry", i.Name)
				}
			}
		}
		w.settle(complete)
	})
}
