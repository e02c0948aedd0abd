package web

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var servicePages = pagesOf(nouns.Services, nounPages{
	word:     "service",
	about:    "A service keeps a number of instances running behind one name, and updates them without an outage.",
	example:  []string{"create", "service", "web", "--workload", "web", "--count", "3"},
	create:   "Create service",
	creation: "put-service",
	columns:  "name, state, ready, updated, revision, address, ports, age",
	watch:    []string{"route", api.ChangeVolume, api.ChangeBackup},
	omit:     []string{"ready", "updated", "rollout", "workload", "kind", "image", "revision", "previous revision", "address", "ports", "external ips", "urls", "host mounts", "devices"},
	template: "service.html",
}, itemHooks[api.Service]{
	buttons: serviceButtons,
	loss: func(s api.Service) string {
		return "Its instances will be deleted, with everything that they have written outside volumes. Volumes that are not ephemeral stay, and so do secrets."
	},
	members: func(s api.Service) client.InstanceFilter { return client.InstanceFilter{Service: s.ID} },
	more:    overviewOfService,
})

func (s *Site) serviceRoutes() {
	servicePages.register(s)
	s.page("/t/{tenant}/services/{ref}/log", serviceLog)
	s.mux.Handle("GET /t/{tenant}/services/{ref}/log/download", s.handler(downloadServiceLog))
	s.page("/t/{tenant}/services/{ref}/events", serviceEvents)
	s.page("/t/{tenant}/services/{ref}/revisions", serviceRevisions)
	s.form("/services/{ref}/edit", editServiceForm, editService)
	s.form("/new/service", newServiceForm, createService)
	s.form("/services/{ref}/scale", serviceForm("scale", "Scale"), scaleService)
	s.form("/services/{ref}/restart", serviceForm("restart", "Restart"), restartService)
	s.form("/services/{ref}/rollback", rollBackForm, rollBackService)
	s.action("/t/{tenant}/services/{ref}/pause", pauseService, servicePages.detail)
	s.action("/t/{tenant}/services/{ref}/resume", resumeService, servicePages.detail)
}

func serviceButtons(r *request, s api.Service) (buttons []button) {
	if r.Tenant.ID == "" || s.State == api.ServiceDeleting {
		return nil
	}
	add := func(label, verb string, post bool) {
		buttons = append(buttons, button{Label: label, Path: r.Path("services", s.ID, verb), Post: post, operation: verb + "-service"})
	}
	add("Scale", "scale", false)
	if r.PathValue("ref") == "" { // the list has no room for more
		return buttons
	}
	buttons = slices.Insert(buttons, 0, button{Label: "Edit", Path: r.Path("services", s.Name, "edit"), Class: "primary", operation: "put-service"})
	add("Restart…", "restart", false)
	if s.Previous != 0 {
		add("Roll back…", "rollback", false)
	}
	switch s.State {
	case api.ServiceUpdating:
		add("Pause", "pause", true)
	case api.ServicePaused, api.ServiceFailed:
		add("Resume", "resume", true)
	}
	return buttons
}

func newServiceForm(r *request) (page, error) {
	workloads, err := r.Client.Workloads(r.Context())
	if err != nil {
		return page{}, err
	}
	sorting.SortStable(workloads, nouns.ByName(nouns.Workloads.Name))
	options, first := workloadPages.untyped.options(nouns.Items(workloads)), ""
	if len(options) > 0 {
		first = options[0].Ref
	}
	words := append([]string{"create", "service", argument(r.text("name"), "NAME")}, flags("--workload", r.text("workload", first), "--count", r.text("count"))...)
	for _, label := range r.lines("labels") {
		words = append(words, "--label", label)
	}
	return servicePages.newForm(r, "Create a service", r.command(append(words, r.hostFlags(cluster.Route{})...)...), options)
}

func createService(r *request) (outcome, error) {
	count, err := serviceCount(r)
	if err != nil {
		return outcome{}, err
	}
	labels, err := r.pairs("labels", "label")
	if err != nil {
		return outcome{}, err
	}
	var problems cluster.Problems
	if problems.AddOwnerName("name", r.text("name")); problems.Err() != nil { // it becomes part of a URL
		return outcome{}, problems
	}
	routes, err := r.firstRoutes()
	if err != nil {
		return outcome{}, err
	}
	service, err := r.Client.CreateService(r.Context(), r.text("name"), api.PutService{Workload: r.text("workload"), Count: &count, Labels: labels, Routes: routes})
	return servicePages.done(r, service, "was created"), relabel(err, routeLabel)
}

func serviceCount(r *request) (int, error) {
	count, err := strconv.Atoi(r.text("count"))
	if err != nil || count < 0 || count > cluster.MaxServiceCount {
		return 0, invalid("the number of instances is %q; it must be a whole number from 0 to %d", r.text("count"), cluster.MaxServiceCount)
	}
	return count, nil
}

// serviceForm returns the form that scales or restarts a service.
func serviceForm(verb, label string) draw {
	return func(r *request) (page, error) {
		if err := r.need(verb + "-service"); err != nil {
			return page{}, err
		}
		service, err := servicePages.get(r)
		if err != nil {
			return page{}, err
		}
		words := []string{verb, "service", service.Name}
		if verb == "scale" {
			words = []string{verb, service.Name, argument(cmp.Or(r.text("count"), strconv.Itoa(service.Count)), "COUNT")}
		}
		if verb == "restart" && r.Value("pull") != "" {
			words = append(words, "--pull")
		}
		if forced(r) {
			words = append(words, "--force")
		}
		p := servicePages.itemForm(r, verb, service, r.command(words...), map[string]any{"Verb": verb, "Label": label, "Service": service})
		p.template, p.Title = "service-change.html", label+" "+service.Name
		return p, nil
	}
}

func forced(r *request) bool { return r.Value("force") != "" }

func scaleService(r *request) (outcome, error) {
	wanted, err := serviceCount(r)
	if err != nil {
		return outcome{}, err
	}
	service, err := r.Client.ScaleService(r.Context(), r.PathValue("ref"), api.ScaleService{Count: wanted, Force: forced(r)})
	return servicePages.done(r, service, "is being scaled to "+count(wanted, "instance")), err
}

func restartService(r *request) (outcome, error) {
	service, err := r.Client.RestartService(r.Context(), r.PathValue("ref"), api.RestartService{Pull: r.Value("pull") != "", Force: forced(r)})
	return servicePages.done(r, service, "is being restarted"), err
}

func pauseService(r *request) (outcome, error) {
	service, err := r.Client.PauseService(r.Context(), r.PathValue("ref"))
	return servicePages.done(r, service, "has paused its update"), err
}

func resumeService(r *request) (outcome, error) {
	service, err := r.Client.ResumeService(r.Context(), r.PathValue("ref"))
	return servicePages.done(r, service, "has resumed its update"), err
}
