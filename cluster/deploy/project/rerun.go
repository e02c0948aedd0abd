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
		if effect == cluster.EffectRestart || effect == cluster.EffectReplace { // the update runs it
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
		w.goals[name].down = append(w.goals[name].down, stopped...)
		w.show(s, starting, false) // it may complete before the first poll
	}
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
