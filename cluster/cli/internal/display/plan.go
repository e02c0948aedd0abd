package display

import (
	"io"
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// dryResults describe a thing as it is, where a real run says what was done to it.
var dryResults = map[api.PutResult]string{api.PutCreated: "missing", api.PutChanged: "outdated", api.PlanDeleted: "obsolete"}

// Plan lists the results. Manifests with services or jobs get two more columns.
func Plan(w io.Writer, p *deploy.Plan, output terminal.Output, dry bool) error {
	return Steps(w, p.Results(), p.InstancesOnly(), output, dry)
}

// Steps lists the results of the steps of a plan.
func Steps(w io.Writer, results []deploy.Result, instancesOnly bool, output terminal.Output, dry bool) error {
	results, titles := slices.Clone(results), "kind, name, result"
	for n, r := range results {
		if word := dryResults[api.PutResult(r.Result)]; dry && word != "" {
			results[n].Result = word
		}
	}
	if !instancesOnly {
		titles += ", changes, instances"
	}
	format := terminal.Output{Format: output.Format, Rewrite: output.Rewrite}
	return terminal.List(w, format, results, terminal.Columns(titles, map[string]func(deploy.Result) string{
		"changes":   deploy.Result.ChangesText,
		"instances": func(a deploy.Result) string { return a.EffectText(dry) },
	}))
}

// Manifest prints a manifest that `ciao apply` reads back, as JSON if format says so and
// otherwise as YAML.
func Manifest(w io.Writer, format string, manifest config.Manifest) error {
	if format != "json" {
		format = "yaml"
	}
	return terminal.Show(w, terminal.Output{Format: format}, deploy.Document(manifest), nil)
}
