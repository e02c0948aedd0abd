package web

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/internal/specform"
)

// The forms for a container and for a VM create a workload and run it in one step. This file has
// what they share.

// runForm is the data that both templates have.
type runForm struct {
	Fields specform.Form
	Taken  string          // the workload that has the wanted name
	Open   map[string]bool // the sections that hold a value or a mistake
}

// runPage returns the page of such a form, and its data. defaults has the first values of the
// shared fields, and preset those of the others. sections lists the fields of each details element.
func (r *request) runPage(template string, defaults api.CreateWorkload, preset map[string]string, sections map[string]string) (page, runForm, error) {
	if err := r.need("create-instances"); err != nil {
		return page{}, runForm{}, err
	}
	first := specform.Of(defaults)
	r.Form = r.submitted()
	for name, value := range preset {
		if first.Set(name, value); !r.Form.Has(name) {
			r.Form.Set(name, value)
		}
	}
	taken, _ := errors.AsType[workloadTaken](r.refusal)
	form := runForm{Taken: taken.name, Open: map[string]bool{}}
	for section, fields := range sections {
		form.Open[section] = slices.ContainsFunc(strings.Fields(fields), func(name string) bool { return r.Form.Has(name) && r.text(name) != first.Get(name) })
	}
	if errors.Is(r.refusal, cluster.ErrOverQuota) || errors.Is(r.refusal, cluster.ErrNoCapacity) {
		form.Open["resources"] = true
	}
	var err error
	form.Fields, err = r.specFields(defaults, r.Form)
	p := createPage(r, template)
	p.Assets = []string{"fields.css"}
	return p, form, err
}

// noCommand stands below a form with a mistake, which is reported when the form is sent.
const noCommand = "# The form has a mistake, so there is no command for it."

// workloadCommand returns a command that creates a workload, and then runs another command.
func (r *request) workloadCommand(w api.CreateWorkload, then string) string {
	return r.command("create", "workload", "-") + " <<'END' &&\n" + specform.File(w, r.Values("withheld")) + "END\n" + then
}

// workloadTaken is the refusal of a name, for which the form links to the workload that has it.
type workloadTaken struct{ name, free string }

func (t workloadTaken) Error() string {
	return fmt.Sprintf("%v: there is already a workload called %s; enter another name, such as %s", cluster.ErrExists, t.name, t.free)
}

func (workloadTaken) Unwrap() error { return cluster.ErrExists }

// runWorkload creates a workload, and deletes it again if run fails, so that the corrected form
// finds its name free.
func (r *request) runWorkload(wanted api.CreateWorkload, run func(api.Workload) (outcome, error)) (outcome, error) {
	workload, err := r.Client.CreateWorkload(r.Context(), wanted)
	if errors.Is(err, cluster.ErrExists) {
		return outcome{}, workloadTaken{wanted.Name, r.freeWorkloadName(wanted.Name)}
	} else if err != nil {
		return outcome{}, relabel(err, fieldLabel)
	}
	result, err := run(workload)
	if err != nil {
		return outcome{}, r.discard(relabel(err, fieldLabel), "workload "+workload.Name, r.Client.DeleteWorkload, workload.ID)
	}
	return result, nil
}

// discard deletes what a failed action has created, and returns the cause. The API refuses to
// delete what is in use, so an action that has only lost its answer loses nothing.
func (r *request) discard(cause error, what string, remove func(context.Context, string) error, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), cleanUpTime)
	defer cancel()
	if err := remove(ctx, id); err == nil || errors.Is(err, cluster.ErrNotFound) {
		return cause
	}
	problem := *api.ProblemOf(cause)
	problem.Detail += "; the " + what + " remains, so check it before you try again"
	return &problem
}

// fieldLabels name the keys of a workload as the forms do.
var fieldLabels = map[string]string{
	"cloud_init":              "user data",
	"environment":             "variables",
	"health":                  "health check",
	"on_exit":                 "restart policy",
	"requirements.disk_mib":   "disk size in MiB",
	"requirements.memory_mib": "memory in MiB",
	"requirements.vcpus":      "vCPUs",
	"secret_targets":          "paths of secrets",
	"security_groups":         "security groups",
	"ssh_keys":                "public keys",
	"volumes[0].size_mib":     "volume size in MiB",
	"volumes[0].target":       "path of the volume",
}

func fieldLabel(path string) string {
	if label := fieldLabels[path]; label != "" {
		return label + ": "
	}
	return path + ": "
}
