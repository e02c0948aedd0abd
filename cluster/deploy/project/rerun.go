package project

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// As with Docker, a command that starts a service runs it again if it has completed. Only commands
// do that: the cluster itself never repeats a completed instance.

// reruns has the services that run again, by name, with their instances that have yet to start.
type reruns map[string][]api.Instance

func (p *Project) hasCompleted(s api.Service) bool {
	return slices.ContainsFunc(p.Instances[s.Name], completed)
}

// rerun runs the completed instances of services again, or stops them if they must wait for a
// dependency. Either way, their old result no longer releases a dependent's update. updates has the
// effect of each update that is about to be requested.
func (p *Project) rerun(ctx context.Context, selected []api.Service, updates map[string]cluster.Effect) (reruns, error) {
	again := reruns{}
	pending := func(d cluster.Dependency) bool {
		_, updated := updates[d.Service]
		_, rerun := again[d.Service]
		return updated || rerun || !p.meets(d)
	}
	for _, s := range where(p.Services, func(s api.Service) bool { return includes(selected, s.Name) && p.hasCompleted(s) }) {
		effect, updated := updates[s.Name]
		if takesDown(effect) { // the update runs it
			continue
		}
		finished, act := where(p.Instances[s.Name], completed), p.Client.StartInstance
		if again[s.Name] = nil; updated || slices.ContainsFunc(s.DependsOn, pending) {
			again[s.Name], act = finished, p.Client.StopInstance
		}
		for _, i := range finished {
			if _, err := act(ctx, i.ID); p.unlessDeleted(ctx, i.ID, err) != nil {
				return nil, fmt.Errorf("run %s again: %w", composeName(s), err)
			}
		}
	}
	return again, nil
}

// expectReruns has the watch start the instances that rerun has stopped.
func (w *watch) expectReruns(again reruns) {
	for name, stopped := range again {
		s, _ := w.before.Service(name)
		if w.goals[name].down = append(w.goals[name].down, stopped...); stopped == nil && w.shown[name] == (status{}) {
			w.show(s, starting, false) // it may complete before the first poll
		}
	}
}

// awaitRerunsBeforeScaling waits for the awaited services that run again, if up adds instances. The
// controller holds an update for its dependencies, but not a higher count.
func (u *upRun) awaitRerunsBeforeScaling(ctx context.Context) error {
	grows := func(s api.Service) bool {
		count := u.kept[s.Name]
		if n := u.entryOf(s.Name); n >= 0 {
			count = *u.project.Files.Services[n].Count
		}
		return count > s.Count && len(s.DependsOn) > 0
	}
	if u.Abort.Enabled() || !slices.ContainsFunc(u.before.Services, grows) {
		return nil
	}
	w := newWatch(u.before)
	for _, s := range where(u.before.Services, u.before.isAwaited) {
		if stopped, reruns := u.reruns[s.Name]; reruns && stopped == nil {
			w.expect(s.Name, s.Revision, cluster.EffectNone)
			w.required = append(w.required, cluster.Dependency{Service: s.Name, Condition: cluster.UntilCompleted})
		}
	}
	u.shown = w.shown
	_, err := w.wait(ctx, u.Timeout)
	return err
}

// rerunnable returns the services that up runs again if they have completed. A rollback runs only
// those that it changes.
func (u *upRun) rerunnable() []api.Service {
	return where(u.before.Services, func(s api.Service) bool {
		return u.starts(s) && u.Supply.Rollback == nil && !includes(u.recreated, s.Name)
	})
}

// effects returns what a plan does to the instances of each service that it creates or changes.
func effects(p *deploy.Plan) map[string]cluster.Effect {
	all := map[string]cluster.Effect{}
	for _, step := range p.ServiceSteps() {
		if step.Result != api.PutUnchanged {
			all[step.Name] = step.Effect
		}
	}
	return all
}
