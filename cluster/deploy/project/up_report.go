package project

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// checkImages warns of the services that run another image than they were deployed with. For a
// rollback, that is a failure.
func (u *upRun) checkImages(now *Project) error {
	for _, s := range where(now.Services, u.starts) {
		switch c := s.Attention; {
		case c == nil || c.Cause != cluster.CauseImage:
		case u.Supply.Rollback != nil:
			return conflict("%s runs the newer %s, because its node cannot get the earlier one (%.19s); "+
				"give that image its tag again, and run `ciao compose up --force-recreate %[1]s`", composeName(s), s.Image, s.ImageDigest)
		default:
			u.before.warn("%s: %s", composeName(s), c.Summary)
		}
	}
	return nil
}

// reportData says where the services that up has just started keep data, if that may surprise.
func (u *upRun) reportData(now *Project) {
	inCeph := slices.ContainsFunc(now.Volumes, func(v api.Volume) bool { return v.Project == now.Name && v.Storage == cluster.StorageCeph })
	for _, s := range where(now.Services, u.starts) {
		var created, anonymous []string
		for _, i := range now.Instances[s.Name] {
			unchanged := func(was api.Instance) bool { return was.ID == i.ID && was.Generation == i.Generation }
			if i.Paths != nil && !slices.ContainsFunc(u.before.Instances[s.Name], unchanged) {
				created, anonymous = append(created, i.Paths.Created...), i.Paths.ImageVolumes
			}
		}
		slices.Sort(created)
		for _, path := range slices.Compact(created) {
			u.before.note("%s: created %q on its node, because it did not exist; if the data should be there already, correct the path", composeName(s), path)
		}
		if !inCeph {
			continue
		}
		for k, path := range anonymous {
			name := composeName(s) + "-data"
			if k > 0 {
				name += strconv.Itoa(k + 1)
			}
			u.before.note("%s does not fail over, because its image keeps %q on its node; add %q to its volumes, and `%s: {x-ciao: {storage: ceph}}` to those of the file",
				composeName(s), path, name+":"+path, name)
		}
	}
}

// reportRoutes reports the routes of the services that up has started, and their ports that the
// ingress does not publish. A one-off container does not wait for the routes of its dependencies.
func (u *upRun) reportRoutes(ctx context.Context, now *Project) error {
	for _, s := range where(now.Services, u.starts) {
		if c := s.Attention; c != nil && c.Cause == cluster.CauseNoIngress {
			u.before.note("%s: %s: %s", composeName(s), c.Summary, c.Detail)
		}
	}
	routed := where(now.Services, func(s api.Service) bool { return u.task == nil && u.starts(s) && len(s.Routes) > 0 })
	return deploy.ReportRoutes(ctx, u.client, namesOf(routed, serviceName), deploy.AwaitRoutes(u.Timeout, u.Strict), u.before.Observer)
}

func suppliedResults(supplies *supply.Supply) (results []deploy.Result) {
	for _, change := range supplies.Changes {
		results = append(results, deploy.Result{Kind: change.Kind, Name: change.Name, Result: string(change.Result)})
	}
	return results
}

// describeRest prints the actions that a dry run's plan omits.
func (u *upRun) describeRest() {
	recreates := func(s api.Service) bool { return includes(u.recreated, s.Name) || slices.Contains(u.rerooted, s.Name) }
	if recreated := where(u.before.Services, recreates); len(recreated) > 0 {
		u.before.note("would recreate %s", composeNames(recreated))
	}
	if len(u.isolation.stale) > 0 {
		u.before.note("would delete these security groups once nothing uses them: %s", strings.Join(namesOf(u.isolation.stale, groupName), ", "))
	}
	if len(u.pulled) > 0 {
		u.before.note("would pull the images of %s again, and replace their instances", strings.Join(u.pulled, ", "))
	}
	idle := where(u.before.Services, func(s api.Service) bool { return u.starts(s) && len(u.before.idle(s)) > 0 })
	if len(idle) > 0 {
		u.before.note("would start %s again", composeNames(idle))
	}
	if finished := where(u.rerunnable(), u.before.hasCompleted); len(finished) > 0 {
		u.before.note("would run %s again", composeNames(finished))
	}
}

// summarize lists each service's result, status and published ports.
func (u *upRun) summarize(p *deploy.Plan, now *Project, w *watch) (all []ServiceOutcome) {
	results := map[string]string{}
	steps := slices.Clone(p.ServiceSteps())
	for name, count := range u.kept {
		step := api.PlanStep{Name: name, Applied: api.Applied{Result: api.PutUnchanged}}
		if was, _ := u.before.Service(name); was.Count != count {
			step.Result = api.PutChanged
		}
		steps = append(steps, step)
	}
	for _, step := range steps {
		was, existed := u.before.Service(step.Name)
		is, _ := now.Service(step.Name)
		_, rerun := u.reruns[step.Name]
		switch {
		case existed && was.ID != is.ID, slices.Contains(u.rerooted, step.Name):
			results[is.Name] = "recreated"
		case existed && (was.Ready+was.Ended < was.Count || rerun) && !u.edits(step, was):
			results[is.Name] = "started"
		case existed && was.Revision != is.Revision:
			results[is.Name] = string(api.PutChanged)
		default:
			results[is.Name] = string(step.Result)
		}
	}
	for _, s := range where(now.Services, u.starts) {
		all = append(all, ServiceOutcome{composeName(s), results[s.Name], w.shown[s.Name].text, now.Ports(s), s.Routes})
	}
	return all
}

// edits reports whether a step changes a service's definition. Ports and routes that down has
// released, and dependencies, which --no-deps drops, do not count.
func (u *upRun) edits(step api.PlanStep, was api.Service) bool {
	released := len(u.before.Workloads[was.Workload].Ports) == 0
	return slices.ContainsFunc(step.Fields, func(key string) bool {
		return key != "workload" && key != "depends_on" && (key != "ports" || !released) && (key != "routes" || len(was.Routes) > 0)
	})
}
