package web

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/nouns"
)

var projectPages = nounPages[nouns.Project]{
	Noun:     nouns.Projects,
	word:     "project",
	about:    "A project is the services, jobs and volumes of one Compose file or manifest. To start one, run `ciao compose up` in the directory of its Compose file.",
	derived:  true,
	watch:    []string{"service", "job", "volume"},
	buttons:  projectButtons,
	template: "project.html",
	more:     projectTables,
}

// projectParts are the nouns whose project always has a page.
var projectParts = []string{"services", "jobs", "volumes"}

func (s *Site) projectRoutes() {
	projectPages.register(s)
	s.action("/t/{tenant}/projects/{ref}/delete", deleteProjectServices, projectPages.detail)
}

func projectButtons(r *request, p nouns.Project) []button {
	if r.PathValue("ref") == "" || len(p.Services) == 0 {
		return nil
	}
	return []button{{Label: "Delete services…", Path: r.Path("projects", p.Name, "delete"), Post: true, Class: "danger", operation: "delete-service"}}
}

// projectRows are the rows of a project's page. Each table has at most one page of them.
type projectRows struct {
	Services []projectService
	Jobs     []api.Job
	Volumes  []api.Volume
	Omitted  int
}

type projectService struct {
	api.Service
	LocalName string
	Ranges    []nouns.PortRange
}

func projectTables(_ *request, p nouns.Project) (any, error) {
	rows := projectRows{Jobs: firstPage(p.Jobs), Volumes: firstPage(p.Volumes)}
	for _, s := range firstPage(p.Services) {
		rows.Services = append(rows.Services, projectService{s, nouns.LocalName(s), nouns.PortRanges(s.Ports)})
	}
	rows.Omitted = len(p.Services) + len(p.Jobs) + len(p.Volumes) - len(rows.Services) - len(rows.Jobs) - len(rows.Volumes)
	return rows, nil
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
	p, err := project.Find(r.Context(), r.Client, compose.Identity{Name: found.Name}, func(event deploy.Event) {
		if warning, ok := event.(deploy.Warning); ok {
			warnings += " Warning: " + warning.Text + "."
		}
	})
	if err == nil {
		err = p.IncludeManifest(r.Context())
	}
	if err != nil {
		return outcome{}, err
	}
	if !r.confirmed() {
		return confirmTeardown(r, p.PlanDown(p.Services, project.DownOptions{}))
	}
	listed := slices.DeleteFunc(slices.Clone(p.Services), func(s api.Service) bool { return !slices.Contains(r.PostForm["id"], s.ID) })
	t := p.PlanDown(listed, project.DownOptions{})
	notice := "Deleting " + count(len(t.Deleted), "service") + " of project " + p.Name + "."
	if len(t.Stopped) > 0 {
		notice += " Stopping and keeping " + strings.Join(mapped(t.Stopped, servicePages.Name), ", ") + "."
	}
	if err := t.Begin(r.Context()); err != nil {
		return outcome{}, err
	}
	return outcome{to: r.Path("projects"), notice: notice + warnings}, nil
}

func confirmTeardown(r *request, t *project.Teardown) (result outcome, err error) {
	names := client.DeletionOrder(t.Deleted)
	c := confirmation{
		Title:  "Delete the services of project " + t.Name + "?",
		Text:   "Deleted services lose their logs and the files that they have written outside volumes. Jobs, secrets and persistent volumes stay.",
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
	case !slices.ContainsFunc(t.Services, func(s api.Service) bool { return !project.IsCompose(s) }):
		c.Command = r.command("compose", "-p", t.Name, "down")
	case len(t.Stopped) == 0:
		c.Command = r.command(append([]string{"delete", "service"}, names...)...)
	}
	r.PostForm["id"] = mapped(t.Services, servicePages.id)
	return r.confirm(c)
}
