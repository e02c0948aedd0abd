package web

import (
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var workloadPages = pagesOf(nouns.Workloads, nounPages{
	word:     "workload",
	about:    "A workload describes what instances run: an image, a command, and the resources that each one needs.",
	example:  []string{"create", "workload", "web.yaml"},
	create:   "Create workload",
	columns:  "name, kind, image, vcpus, memory, visibility, description",
	omit:     []string{"description", "environment"},
	template: "workload.html",
}, itemHooks[api.Workload]{
	buttons: func(r *request, w api.Workload) []button {
		if r.Tenant.ID == "" {
			return nil
		}
		buttons := []button{{Label: "Create instances", Path: createFrom(r, w), Class: "primary", operation: "create-instances"}}
		if r.PathValue("ref") != "" { // not in the list
			buttons = append(buttons, button{Label: "Edit a copy", Path: r.Path("new", "workload") + "?from=" + w.ID, operation: "create-workload"})
		}
		return buttons
	},
	loss: func(w api.Workload) string {
		if w.Visibility == cluster.Public {
			return "The workload is public, so every tenant loses its definition. This cannot be undone."
		}
		return "Its definition will be lost. This cannot be undone."
	},
	more: workloadUse,
})

func (s *Site) workloadRoutes() {
	workloadPages.register(s)
	s.form("/new/workload", newWorkloadForm, createWorkload)
}

// createFrom returns the address of the form that creates instances of a workload. A public one is
// named by id, because one of the tenant's own may have the same name.
func createFrom(r *request, w api.Workload) string {
	if w.Tenant == "" {
		return r.Path("create") + "?workload=" + w.ID
	}
	return r.Path("create") + "?workload=" + url.QueryEscape(w.Name)
}

// workloadUse returns the number of a workload's instances.
func workloadUse(r *request, w api.Workload) (any, error) {
	found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{Workload: w.ID}, client.Query{Limit: 1})
	return found.Total, err
}

// workloadForm is the data of new-workload.html.
type workloadForm struct {
	Mistakes []mistake
	Copy     string // the file to start from, instead of the example
}

func newWorkloadForm(r *request) (page, error) {
	var form workloadForm
	err := r.need("create-workload")
	if r.refusal != nil {
		form.Mistakes = mistakesIn(r.Value("yaml"), r.refusal)
	} else if from := r.text("from"); from != "" && err == nil {
		form.Copy, err = r.copyOf(from)
	}
	if err != nil {
		return page{}, err
	}
	p, err := workloadPages.newForm(r, "Create a workload", r.command("create", "workload", "workload.yaml"), form)
	p.watch = nil
	if r.Value("for") == "instances" { // it is a tab of the forms that create instances
		tab := createPage(r, p.template)
		p.Title, p.Section, p.Crumbs = tab.Title, tab.Section, tab.Crumbs
	}
	return p, err
}

func createWorkload(r *request) (outcome, error) {
	if err := r.need("create-workload"); err != nil {
		return outcome{}, err
	}
	workload, err := submitWorkload(r, r.Value("yaml"))
	if err != nil {
		return outcome{}, err
	}
	return outcome{to: createFrom(r, workload), notice: "Workload " + workload.Name + " was created."}, nil
}

// submitWorkload parses text in memory. The format has no includes and no variables, and cloud_init
// is the text itself, so nothing of this machine is read.
func submitWorkload(r *request, text string) (api.Workload, error) {
	files, err := config.ParseWorkloads(yamlName, []byte(text))
	if err != nil {
		return api.Workload{}, err
	}
	if len(files) > 1 {
		return api.Workload{}, invalid("this form creates one workload, and the text has %d; enter them one by one, or use `ciao create workload FILE`", len(files))
	}
	file, c := files[0], r.Client
	if file.Visibility == cluster.Public && r.Caller.Operator {
		c = c.ForTenant("")
	}
	return c.CreateWorkload(r.Context(), api.NewWorkload(file.Name, file.Visibility, file.Spec))
}
