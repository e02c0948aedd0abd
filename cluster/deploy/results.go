package deploy

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Result says what a plan does to one resource.
type Result struct {
	Kind    string   `json:"kind"` // repository, volume, workload, instance, service or job
	Name    string   `json:"name"`
	Result  string   `json:"result"`            // created, changed, deleted or unchanged
	Changes []string `json:"changes,omitempty"` // the keys that differ
	// what happens to the instances of a changed service
	Effect cluster.Effect `json:"effect,omitempty"`
	// existing volumes that they get in place of new ones
	Reattached []string `json:"reattached,omitempty"`

	Step api.PlanStep `json:"-"` // the controller's step, for a service or job
}

// Results lists the resources in the order of the files, with the pruned ones last.
func (p *Plan) Results() (list []Result) {
	add := func(kind, name string, missing bool) {
		result := api.PutUnchanged
		if missing {
			result = api.PutCreated
		}
		list = append(list, Result{Kind: kind, Name: name, Result: string(result)})
	}
	for n, step := range p.repositories {
		list = append(list, Result{Kind: "repository", Name: p.files.Repositories[n].Name, Result: string(step.Result), Changes: step.Fields})
	}
	if p.deployment != nil {
		list = append(list, p.deployment.volumeResults(p.files)...)
	}
	list = append(list, p.Supplied...)
	for _, w := range p.files.Workloads {
		if r := p.deployment.recipeOf(w); r != nil {
			list = append(list, Result{Kind: "workload", Name: w.Name, Result: string(r.result), Changes: r.fields})
			continue
		}
		add("workload", w.Name, w.Visibility != cluster.Public && p.missing[thing{"workload", w.Name}])
	}
	for _, name := range p.names {
		add("instance", name, p.missing[thing{"instance", name}])
	}
	if d := p.deployment; d != nil {
		for _, step := range slices.Concat(d.steps.Services, d.steps.Jobs, d.steps.Prune) {
			line := Result{Kind: step.Kind, Name: step.Name, Result: string(step.Result), Reattached: step.Reattached, Step: step}
			if step.Result == api.PutChanged {
				line.Changes, line.Effect = step.Fields, step.Effect
			}
			list = append(list, line)
		}
	}
	return list
}
