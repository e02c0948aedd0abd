package web

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/operation"
)

var projectPages = pagesOf(nouns.Projects, nounPages{
	word:     "project",
	about:    "A project is the services, jobs and volumes of one Compose file or manifest. Paste or upload one, or run `ciao compose up` in its directory.",
	example:  []string{"compose", "up"},
	create:   "Deploy",
	creation: "put-source",
	derived:  true,
	watch:    []string{"service", "job", "volume", "source", "route", api.ChangeBackup},
	template: "project.html",
	assets:   []string{"deploy.css"},
}, itemHooks[nouns.Project]{
	buttons: projectButtons,
	more:    projectTables,
})

// projectParts are the nouns whose project always has a page.
var projectParts = []string{"services", "jobs", "volumes"}

func (s *Site) projectRoutes() {
	const one = "/t/{tenant}/projects/{ref}"
	projectPages.register(s)
	s.deployRoutes()
	s.action(one+"/delete", deleteProjectServices, projectPages.detail)
	s.action(one+"/start", startProject, projectPages.detail)
	s.action(one+"/stop", stopProject, projectPages.detail)
	s.action(one+"/restart", restartProject, projectPages.detail)
	s.action(one+"/rollback", rollBackProject, projectPages.detail)
	s.action(one+"/forget", forgetProject, projectPages.detail)
	s.action(one+"/cancel", cancelOperation, nil)
	s.page(one+"/progress", progressPage)
	s.mux.Handle("GET "+one+"/files.zip", s.handler(downloadProject))
}

func projectButtons(r *request, p nouns.Project) (buttons []button) {
	if r.PathValue("ref") == "" {
		return nil
	}
	add := func(label, verb, operation, class string) {
		buttons = append(buttons, button{Label: label, Path: r.Path("projects", p.Name, verb), Post: label != "Edit", Class: class, operation: operation})
	}
	if p.Source != nil && p.Source.Stored {
		add("Edit", "edit", "put-source", "primary")
		add("Deploy again", "edit", "put-source", "")
	}
	if p.Source != nil && p.Source.Earlier > 0 {
		add("Roll back…", "rollback", "put-source", "")
	}
	if slices.ContainsFunc(p.Services, func(s api.Service) bool { return s.Ready+s.Ended < s.Count }) {
		add("Start", "start", "start-instance", "")
	}
	if len(p.Services) > 0 {
		add("Stop…", "stop", "stop-instance", "")
		add("Restart…", "restart", "restart-service", "")
		add("Delete services…", "delete", "delete-service", "danger")
	} else if p.Source != nil {
		add("Forget…", "forget", "delete-source", "danger")
	}
	return buttons
}

// projectRows are the rows of a project's page. Each table has at most one page of them.
type projectRows struct {
	Services []projectService
	Jobs     []api.Job
	Volumes  []api.Volume
	Omitted  int
	Survival []survivalRow

	Source    *projectSource      // nil if none is recorded
	Operation *operation.Progress // that this server runs or has run lately, for those who may see it
}

type projectService struct {
	api.Service
	LocalName string
	Ranges    []nouns.PortRange
	URLs      []api.Route
	Drifted   bool // it differs from the project's files
}

func projectTables(r *request, p nouns.Project) (_ any, err error) {
	rows := projectRows{Jobs: firstPage(p.Jobs), Volumes: firstPage(p.Volumes)}
	if rows.Source, err = r.sourceOf(p); err != nil {
		return nil, err
	}
	if r.May(progressOperation) {
		rows.Operation = r.site.deploys.operations.Latest(r.Tenant.ID, p.Name)
	}
	routes, err := r.routesOf(p.Services...)
	if err != nil {
		return nil, err
	}
	for _, s := range firstPage(p.Services) {
		drifted := rows.Source != nil && slices.Contains(rows.Source.Drift.Changed, s.Name)
		rows.Services = append(rows.Services, projectService{p.Shown(s), nouns.LocalName(s), nouns.PortRanges(s.Ports), routes[s.Name], drifted})
	}
	rows.Omitted = len(p.Services) + len(p.Jobs) + len(p.Volumes) - len(rows.Services) - len(rows.Jobs) - len(rows.Volumes)
	rows.Survival, err = r.survivalRows(client.SurvivalFilter{Project: p.Name})
	return rows, err
}

func firstPage[T any](all []T) []T { return all[:min(len(all), pageSize)] }

// deleteProjectServices runs the equivalent of `ciao compose down` on the services that the
// confirmation listed.
func deleteProjectServices(r *request) (outcome, error) {
	if err := r.need("delete-service"); err != nil {
		return outcome{}, err
	}
	found, err := projectPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	var warnings string
	p, err := project.Open(r.Context(), r.Client, found.Name, func(event deploy.Event) {
		if warning, ok := event.(deploy.Warning); ok {
			warnings += " Warning: " + warning.Text + "."
		}
	})
	if err != nil {
		return outcome{}, err
	}
	if !r.confirmed() {
		return confirmTeardown(r, p.PlanDown(p.Services, project.DownOptions{}))
	}
	t := p.PlanDown(withIDs(p.Services, r.PostForm["id"]), project.DownOptions{})
	notice := "Deleting " + count(len(t.Deleted), "service") + " of project " + p.Name + "."
	if len(t.Stopped) > 0 {
		notice += " Stopping and keeping " + strings.Join(mapped(t.Stopped, nouns.Services.Name), ", ") + "."
	}
	if err := t.Begin(r.Context()); err != nil {
		return outcome{}, err
	}
	return outcome{to: r.Path("projects"), notice: notice + warnings}, nil
}

func confirmTeardown(r *request, t *project.Teardown) (result outcome, err error) {
	names := client.DeletionOrder(t.Deleted)
	c := confirmation{
		Title: "Delete the services of project " + t.Name + "?",
		Text: "Deleted services lose their logs and the files that they have written outside volumes. " +
			"Jobs, secrets, security groups, persistent volumes and the project's files stay.",
		Items:  names,
		Button: "Delete " + count(len(names), "service"),
		Cancel: r.Path("projects", t.Name),
	}
	var doomed []api.Instance
	for _, s := range t.Deleted {
		doomed = append(doomed, t.Instances[s.Name]...)
	}
	if c.dataFate, err = r.dataOfDeletion(doomed); err != nil {
		return outcome{}, err
	}
	for _, s := range t.Stopped {
		c.Kept = append(c.Kept, s.Name+" is only stopped, because it has data that is on no volume. To discard that data, delete the service on its own page.")
	}
	if len(t.Stopped) > 0 {
		c.Button += " and stop " + number(len(t.Stopped))
	}
	switch {
	case allCompose(t.Services):
		c.Command = r.command("compose", "-p", t.Name, "down")
	case len(t.Stopped) == 0:
		c.Command = r.command(append([]string{"delete", "service"}, names...)...)
	}
	r.PostForm["id"] = mapped(t.Services, servicePages.id)
	return r.confirm(c)
}

// withIDs returns the services that a confirmation has listed.
func withIDs(all []api.Service, ids []string) []api.Service {
	return slices.DeleteFunc(slices.Clone(all), func(s api.Service) bool { return !slices.Contains(ids, s.ID) })
}

func allCompose(all []api.Service) bool {
	return !slices.ContainsFunc(all, func(s api.Service) bool { return !project.IsCompose(s) })
}
