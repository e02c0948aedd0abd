package deploy

import (
	"context"
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
)

// check has the controller try the plan without storing it. That finds what depends on the cluster:
// quotas, permissions, images, volumes and ports.
func (p *Plan) check(ctx context.Context) error {
	var trial api.DryRun
	for _, w := range p.workloads {
		trial.Workloads = append(trial.Workloads, w.request)
	}
	requests := combined(p.requests)
	for _, r := range requests {
		trial.Instances = append(trial.Instances, r.request)
	}
	if p.deployment != nil {
		return p.checkDeployment(ctx, trial, requests)
	}
	if len(trial.Workloads)+len(trial.Instances) == 0 {
		return nil
	}
	refusals, err := p.client.DryRun(ctx, trial)
	switch {
	case errors.Is(err, cluster.ErrNotFound): // the route: the tenant was there a moment ago
		p.options.Observer.Send(Warning{"the controller is too old to check quotas, images, volumes and ports in advance"})
		return nil
	case errors.Is(err, cluster.ErrTooLarge):
		p.options.Observer.Send(Warning{"the files are too large to check quotas, images, volumes and ports in advance"})
		return nil
	case err != nil:
		return &UnchangedError{err}
	}
	var problems config.Errors
	for _, refusal := range refusals {
		problems = append(problems, p.locate(refusal, requests))
	}
	return Unchanged(problems)
}

// relay passes on the controller's notes and warnings, except those that the user has seen.
func (p *Plan) relay(steps api.Plan) {
	var seen api.Plan
	if earlier := p.options.Earlier; earlier != nil && earlier.deployment != nil {
		seen = earlier.deployment.steps
	}
	for _, text := range steps.Notes {
		if !slices.Contains(seen.Notes, text) {
			p.options.Observer.Send(Note{Text: text})
		}
	}
	for _, text := range steps.Warnings {
		if !slices.Contains(seen.Warnings, text) {
			p.options.Observer.Send(Warning{text})
		}
	}
}

// locate adds file and line to the refusal of a workload or of instances.
func (p *Plan) locate(refusal api.DryRunRefusal, requests []planned[api.CreateInstances]) error {
	problem, n, key := &refusal.Problem, refusal.Index, keyOf(refusal.Problem)
	switch {
	case refusal.List == api.DryRunWorkloads && within(n, p.workloads):
		return p.files.InWorkload(p.workloads[n].entry, key, client.Overtaken(problem, cluster.ErrExists))
	case refusal.List == api.DryRunInstances && within(n, requests):
		return p.files.InInstances(requests[n].entry, key, p.hint("", problem))
	}
	return problem
}

// keyOf returns the first key that a problem names, if any.
func keyOf(problem api.Problem) string {
	if len(problem.Errors) == 0 {
		return ""
	}
	return problem.Errors[0].Path
}

// maxCombined instances fit into the subnets that one request may use, however small they are.
const maxCombined = 200

// combined joins the requests that fill the gaps of one entry, which keeps the dry run small. The
// joined request has no name, because the plan has checked the names.
func combined(requests []planned[api.CreateInstances]) (joined []planned[api.CreateInstances]) {
	for _, r := range requests {
		if last := len(joined) - 1; last >= 0 && joined[last].entry == r.entry && joined[last].request.Count < maxCombined {
			joined[last].request.Name = ""
			joined[last].request.Count += r.request.Count
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
