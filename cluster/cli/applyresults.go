package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// applied is one line of the result.
type applied struct {
	Kind string `json:"kind"` // volume, workload, instance, service or job
	Name string `json:"name"`
	// created, changed, deleted or unchanged; in a dry run missing, outdated, obsolete or unchanged
	Result  string   `json:"result"`
	Changes []string `json:"changes,omitempty"` // the keys that differ
	// what happens to the instances that a changed service has
	Effect cluster.Effect `json:"effect,omitempty"`
	// existing volumes that they get in place of new ones
	Reattached []string `json:"reattached,omitempty"`

	step api.PlanStep
}

// dryResults describe a thing as it is, where a real run says what was done to it.
var dryResults = map[api.PutResult]string{api.PutCreated: "missing", api.PutChanged: "outdated", api.PlanDeleted: "obsolete"}

// print lists the results. Manifests with services or jobs get two more columns.
func (p *plan) print(w io.Writer, output terminal.Output, dry bool) error {
	results, titles := p.results(), "kind, name, result"
	for n, r := range results {
		if word := dryResults[api.PutResult(r.Result)]; dry && word != "" {
			results[n].Result = word
		}
	}
	if p.deployment != nil {
		titles += ", changes, instances"
	}
	return terminal.List(w, terminal.Output{Format: output.Format, Rewrite: output.Rewrite}, results, terminal.Columns(titles, map[string]func(applied) string{
		"changes":   changesOf,
		"instances": func(a applied) string { return effectOf(a.step, dry) },
	}))
}

// results are in the order of the files, with what is pruned last.
func (p *plan) results() (list []applied) {
	add := func(kind, name string, missing bool) {
		result := api.PutUnchanged
		if missing {
			result = api.PutCreated
		}
		list = append(list, applied{Kind: kind, Name: name, Result: string(result)})
	}
	if p.deployment != nil {
		list = p.deployment.volumeResults(p.files)
	}
	for _, change := range p.supplied {
		list = append(list, applied{Kind: change.Kind, Name: change.Name, Result: string(change.Result)})
	}
	for _, w := range p.files.Workloads {
		if r := p.deployment.recipeOf(w); r != nil {
			list = append(list, applied{Kind: "workload", Name: w.Name, Result: string(r.result), Changes: r.fields})
			continue
		}
		add("workload", w.Name, w.Visibility != cluster.Public && p.missing[thing{"workload", w.Name}])
	}
	for _, name := range p.names {
		add("instance", name, p.missing[thing{"instance", name}])
	}
	if d := p.deployment; d != nil {
		for _, step := range slices.Concat(d.steps.Services, d.steps.Jobs, d.steps.Prune) {
			line := applied{Kind: step.Kind, Name: step.Name, Result: string(step.Result), Reattached: step.Reattached, step: step}
			if step.Result == api.PutChanged {
				line.Changes, line.Effect = step.Fields, step.Effect
			}
			list = append(list, line)
		}
	}
	return list
}

func changesOf(a applied) string {
	changes := slices.Clone(a.Changes)
	if n := slices.Index(changes, "project"); n >= 0 && a.step.WasIn != "" {
		changes[n] += " (was " + a.step.WasIn + ")"
	}
	return strings.Join(changes, ", ")
}

// effectOf says what happens to a service's instances, such as "3 will be replaced, 2 will start".
func effectOf(step api.PlanStep, dry bool) string {
	if step.Kind != "service" || step.Result == api.PutUnchanged {
		return ""
	}
	tense := "will"
	if dry {
		tense = "would"
	}
	var parts []string
	add := func(count int, verb string) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s %s", count, tense, verb))
		}
	}
	switch staying := min(step.Count, step.WasCount); step.Effect {
	case cluster.EffectRestart:
		add(staying, "restart")
	case cluster.EffectReplace:
		add(staying, "be replaced")
	default:
		add(staying, "keep running")
	}
	add(step.Count-step.WasCount, "start")
	add(step.WasCount-step.Count, "be deleted")
	switch volumes := step.Reattached; {
	case len(volumes) == 1:
		parts = append(parts, "with the existing volume "+volumes[0])
	case len(volumes) > 1:
		parts = append(parts, fmt.Sprintf("with %d existing volumes, such as %s", len(volumes), volumes[0]))
	}
	return strings.Join(parts, ", ")
}
