package service

import (
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// fromCompose gives a request what a Compose file without update_config does.
func fromCompose(r *Request) {
	r.Spec.Project, r.Spec.Labels = "shop", map[string]string{cluster.ComposeProjectLabel: "shop"}
	r.Spec.Update = cluster.UpdatePolicy{Stable: new(cluster.Duration), Deadline: cluster.Duration(time.Hour)}
}

func stableFor(period time.Duration) func(*Request) {
	return func(r *Request) { r.Spec.Update.Stable = new(cluster.Duration(period)) }
}

func restartAll(w *world) {
	w.ok(w.act(func(tx store.Tx, s *cluster.Service) error { return Restart(tx, w.env.Site, s, Restarting{}) }))
}

// sinceLastStart is how long the youngest instance had run when the update ended.
func (w *world) sinceLastStart() time.Duration {
	var last time.Time
	for _, i := range w.instances() {
		last = latest(last, i.Changed)
	}
	return w.service().Rollout.Changed.Sub(last)
}

func TestUpdateThatDiesFails(t *testing.T) {
	for name, c := range map[string]struct {
		edit   func(*cluster.WorkloadSpec)
		option func(*Request)
		want   cluster.RolloutState
	}{
		"it is restarted": {want: cluster.RolloutRolledBack},
		"it stays exited": {edit: func(s *cluster.WorkloadSpec) { s.OnExit = cluster.StayExited }, want: cluster.RolloutRolledBack},
		"start-first":     {edit: func(s *cluster.WorkloadSpec) { s.Drain = startFirst }, want: cluster.RolloutRolledBack},
		"a short delay":   {option: stableFor(time.Second), want: cluster.RolloutRolledBack},
		"pause":           {option: func(r *Request) { r.Spec.Update.OnFailure = cluster.PauseOnFailure }, want: paused},
		"a manifest":      {option: func(r *Request) { r.Spec = cluster.ServiceSpec{Count: r.Spec.Count} }, want: cluster.RolloutRolledBack},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.lives = map[string]time.Duration{"v2": 4 * time.Second}
				spec, options := container("v1", stopFirst), []func(*Request){fromCompose}
				if c.edit != nil {
					c.edit(&spec)
				}
				if c.option != nil {
					options = append(options, c.option)
				}
				w.deploy(complete, spec, 2, options...)
				spec.Image = "v2"
				w.deploy(c.want, spec, 2, options...)
				w.run(30)
				for _, entry := range History(w.service()) {
					if entry.Number == 2 && (entry.Good || entry.Failure.Instance == "") {
						t.Errorf("revision 2: good is %t, and the failure is %+v", entry.Good, entry.Failure)
					}
				}
			})
		})
	}
}

func TestWhichUpdatesAreWatched(t *testing.T) {
	update := func(edit func(*cluster.WorkloadSpec), options ...func(*Request)) func(*world) {
		return func(w *world) {
			spec := container("v2", stopFirst)
			edit(&spec)
			w.ok(w.put(spec, 3, append([]func(*Request){fromCompose}, options...)...))
		}
	}
	same := func(*cluster.WorkloadSpec) {}
	for name, c := range map[string]struct {
		change  func(*world)
		watched bool
	}{
		"the first revision": {change: func(*world) {}},
		"a new image":        {change: update(same), watched: true},
		"more memory":        {change: update(func(s *cluster.WorkloadSpec) { s.Image, s.Requirements.MemoryMiB = "v1", 999 }), watched: true},
		"a new secret value": {change: (*world).rotate, watched: true},
		"a health check":     {change: update(func(s *cluster.WorkloadSpec) { s.Health = modelCheck(80) })},
		"monitor: 1ms":       {change: update(same, stableFor(time.Millisecond))},
		"a manifest with 0s": {change: update(same, func(r *Request) { r.Spec.Labels = nil })},
		"a one-shot":         {change: update(func(s *cluster.WorkloadSpec) { s.Image, s.OnExit = "task", cluster.StayExited })},
		"a restart":          {change: restartAll},
		"a restart with a mounted folder": {watched: true, change: func(w *world) {
			v := cluster.Volume{ID: "code", Tenant: tenant, Name: "shop-mount", SizeMiB: 1, Content: cluster.ContentFiles, State: cluster.VolumeAvailable}
			w.must(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
			spec := container("v2", stopFirst, cluster.VolumeSpec{Volume: v.Name, Target: "/app", Shared: true})
			w.deploy(complete, spec, 1, fromCompose, func(r *Request) { r.Force = true })
			restartAll(w)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.lives = map[string]time.Duration{"task": 2 * time.Second}
				w.deploy(complete, container("v1", stopFirst), 3, fromCompose)
				c.change(w)
				w.settle(complete)
				if got := w.sinceLastStart(); got > defaultWatch || (got == defaultWatch) != c.watched {
					t.Errorf("the update ends %s after the last start; watched should be %t", got, c.watched)
				}
			})
		})
	}
}

func TestWatchDelaysNeitherInstancesNorDependents(t *testing.T) {
	untilMet := func(stable time.Duration) (took time.Duration) {
		inWorld(t, func(w *world) {
			w.deploy(complete, container("v1", stopFirst), 4, fromCompose)
			w.ok(w.put(container("v2", stopFirst), 4, fromCompose, stableFor(stable)))
			proxy := cluster.Service{Tenant: tenant, Wait: cluster.Wait{Since: time.Now()}}
			proxy.Spec = cluster.ServiceSpec{Count: 1, DependsOn: []cluster.Dependency{{Service: "web"}}}
			for ; len(waitingOf(w.db.Latest(), proxy).unmet) > 0 && took < time.Hour; took += time.Second {
				w.run(1)
			}
		})
		return took
	}
	if with, without := untilMet(0), untilMet(time.Millisecond); with > without {
		t.Errorf("a dependent waits for %s with the watch, and %s without", with, without)
	}
}

// A new leader repeats the watch, because a crash during the failover may not be reported yet.
func TestNewLeaderWatchesAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("v1", stopFirst), 1, fromCompose)
		w.ok(w.put(container("v2", stopFirst), 1, fromCompose))
		for !strings.HasSuffix(StatusOf(w.db.Latest(), w.service()).Reason, "to stay up") {
			w.run(1)
		}
		time.Sleep(time.Minute)
		d, err := advance(w.Context(), w.env, w.service().ID, situation{since: time.Now()})
		if w.ok(err); d.row.Current.Good || time.Until(d.due) != defaultWatch {
			t.Errorf("good is %t, and the next plan is in %s", d.row.Current.Good, time.Until(d.due))
		}
	})
}

func TestCrashWhileTheProjectStartsIsForgiven(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lives = map[string]time.Duration{"v2": 3 * time.Second}
		w.deploy(complete, container("v1", stopFirst), 1, fromCompose)
		w.ok(w.put(container("v2", stopFirst), 1, fromCompose))
		w.ok(w.put(container("db", stopFirst), 1, fromCompose, func(r *Request) { r.Name, r.Workload, r.Recipe.Name = "db", "db", "db" }))
		db, _ := state.ServiceNamed(w.db.Latest(), tenant, "db")
		_, err := advance(w.Context(), w.env, db.ID, situation{})
		w.ok(err)
		w.run(15)
		w.lives = nil
		if w.settle(complete); w.instance("web-1").Restarts == 0 {
			t.Error("it has never crashed")
		}
	})
}

func TestRollbackThatDiesFailsUntilItRecovers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("v1", stopFirst), 1, fromCompose)
		w.lives = map[string]time.Duration{"v1": 3 * time.Second, "v2": 3 * time.Second}
		w.deploy(cluster.RolloutFailed, container("v2", stopFirst), 1, fromCompose)
		failed := w.service().Rollout
		if w.run(30); w.service().Rollout.Changed != failed.Changed || !failed.Back {
			t.Errorf("the rollout was %+v, and is %+v", failed, w.service().Rollout)
		}
		w.lives = nil
		w.settle(cluster.RolloutRolledBack)
	})
}

func TestRevisionThatDiesAfterItsCheckIsNoRollbackTarget(t *testing.T) {
	for name, c := range map[string]struct {
		healthy int // seconds before the first crash
		recover bool
		want    uint64
	}{
		"it dies at once": {want: 1},
		"it dies later":   {healthy: 90, want: 2},
		"it recovers":     {recover: true, want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				checked := func(image string) cluster.WorkloadSpec {
					spec := container(image, stopFirst)
					spec.Health = modelCheck(80)
					return spec
				}
				w.deploy(complete, checked("v1"), 1, fromCompose)
				w.deploy(complete, checked("v2"), 1, fromCompose)
				w.run(c.healthy)
				w.lives = map[string]time.Duration{"v2": 2 * time.Second}
				if w.run(15); c.recover {
					w.lives = nil
					w.run(65)
				}
				w.lives = nil
				w.deploy(cluster.RolloutRolledBack, checked("broken"), 1, fromCompose)
				if got := w.service().Current.Number; got != c.want {
					t.Errorf("it has rolled back to revision %d, want %d", got, c.want)
				}
			})
		})
	}
}
