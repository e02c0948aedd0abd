package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// A reporter turns errors and warnings into diagnostics.
type reporter struct {
	diagnostics *diag.Diagnostics
	subject     string // such as "volume data"
	tenant      string // as configured, if it is
	config      values
}

// problem returns an error of one attribute.
func problem(at, format string, args ...any) error {
	return cluster.Problems{{Path: at, Problem: fmt.Sprintf(format, args...)}}
}

// problemsOf returns the field errors in err.
func problemsOf(err error) cluster.Problems {
	problems, _ := errors.AsType[cluster.Problems](err)
	if refusal, ok := errors.AsType[*api.Problem](err); ok {
		for _, detail := range refusal.Errors {
			problems = append(problems, cluster.FieldError(detail))
		}
	}
	return problems
}

// explain returns an error's text. The controller's remedies name flags of the ciao command, so it
// adds the attribute that takes their place.
func explain(err error) string {
	switch cause := cluster.CauseOf(err); {
	case slices.Contains(lossCauses, cause), cause == cluster.CauseLeftVolume:
		return err.Error() + "\n\nInstead of --force, set `discard_data = true` on this resource."
	case cause == cluster.CauseNoTenant:
		return err.Error() + "\n\nInstead of --tenant, set the attribute tenant of the resource or the provider."
	}
	return err.Error()
}

// warn adds a warning. Its summary has the subject and its tenant, because OpenTofu shows only the
// first of the warnings that share a summary.
func (r reporter) warn(summary, format string, args ...any) {
	if r.tenant != "" {
		summary += " (tenant " + r.tenant + ")"
	}
	r.diagnostics.AddWarning(r.subject+" "+summary, fmt.Sprintf(format, args...))
}

// failed reports err, if any, at the attributes that it is about.
func (r reporter) failed(verb string, err error) bool {
	summary, problems := "Cannot "+verb+" "+r.subject, problemsOf(err)
	for _, p := range problems {
		at, _, text := r.locate(p)
		r.diagnostics.AddAttributeError(at, summary, text)
	}
	if err != nil && len(problems) == 0 {
		r.diagnostics.AddError(summary, explain(err))
	}
	return err != nil
}

var (
	envelope = lazyregexp.New(`^body\.(\w+\[0\]\.|new_tenant\.)?`)
	pathStep = lazyregexp.New(`[^.\[\]]+`)
	// attributeFor has the keys of requests that some resource has under another name.
	attributeFor = map[string]string{
		"recipe": "workload", "workload": "workload_id", "limits": "quotas", "bytes": "source",
		"value": "value_wo", "password": "password_wo", "credentials": "credentials_wo",
	}
)

// locate returns the attribute of a problem, the configured value that is closest to it, and its
// text with the names of the configuration. OpenTofu finds no source line for a nested attribute.
func (r reporter) locate(p cluster.FieldError) (at path.Path, value tftypes.Value, text string) {
	name := envelope.ReplaceAllString(p.Path, "")
	first := pathStep.FindString(name)
	if _, known := r.config[first]; !known {
		if _, inner := as[values](r.config["workload"])[first]; inner {
			name = "workload." + name
		} else {
			name = cmp.Or(renamed[first], attributeFor[first], first) + name[len(first):]
		}
	}
	members, items := r.config, []tftypes.Value(nil)
	for _, step := range pathStep.FindAllString(name, -1) {
		inner := members[step]
		if n, err := strconv.Atoi(step); err == nil && n >= 0 && n < len(items) {
			inner = items[n]
		}
		if inner.IsNull() {
			break
		}
		value, members, items = inner, as[values](inner), as[[]tftypes.Value](inner)
	}
	return path.Root(pathStep.FindString(name)), value, name + ": " + p.Problem
}
