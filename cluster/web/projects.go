package web

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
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

// deleteProjectServices deletes the services that the confirmation has listed, dependents first.
func deleteProjectServices(r *request) (outcome, error) {
	if err := r.need("delete-service"); err != nil {
		return outcome{}, err
	}
	p, err := projectPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	if !r.confirmed() {
		names := client.DeletionOrder(p.Services)
		r.PostForm["id"] = mapped(p.Services, servicePages.id)
		return r.confirm(confirmation{
			Title:   "Delete the services of project " + p.Name + "?",
			Text:    "Their instances will be deleted, with everything that they have written outside volumes. Jobs, secrets and volumes that are not ephemeral stay. This cannot be undone.",
			Items:   names,
			Button:  "Delete " + count(len(names), "service"),
			Cancel:  r.Path("projects", p.Name),
			Command: r.command(append([]string{"delete", "service"}, names...)...),
		})
	}
	listed := slices.DeleteFunc(p.Services, func(s api.Service) bool { return !slices.Contains(r.PostForm["id"], s.ID) })
	for _, name := range client.DeletionOrder(listed) {
		id := listed[slices.IndexFunc(listed, func(s api.Service) bool { return s.Name == name })].ID
		if err := r.Client.DeleteService(r.Context(), id); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return outcome{}, err
		}
	}
	return outcome{to: r.Path("projects"), notice: "Deleting " + count(len(listed), "service") + " of project " + p.Name + "."}, nil
}
