package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/operation"
)

// progressOperation is needed for the progress of an operation, which has lines of logs and files.
const progressOperation = "read-logs"

func startProject(r *request) (outcome, error) {
	return r.changeProject("start", "start-instance", "", func(ctx context.Context, p *project.Project, selected []api.Service) error {
		return p.Start(ctx, selected, 0)
	})
}

func stopProject(r *request) (outcome, error) {
	const question = "Its services stop answering until you start them. They lose what they have only in memory or in a `tmpfs`, " +
		"and keep their files, volumes and logs. Jobs keep their schedules."
	return r.changeProject("stop", "stop-instance", question, func(ctx context.Context, p *project.Project, selected []api.Service) error {
		return p.Stop(ctx, selected, nil)
	})
}

func restartProject(r *request) (outcome, error) {
	const question = "Its services restart in the order of their dependencies, and those that have completed, such as migrations, run again. " +
		"They lose what they have only in memory or in a `tmpfs`, and keep their files and volumes."
	return r.changeProject("restart", "restart-service", question, func(ctx context.Context, p *project.Project, selected []api.Service) error {
		return p.Restart(ctx, selected, project.RestartOptions{})
	})
}

const resumeWarning = "An update that is paused or has failed continues. The instances that it replaces lose their logs, " +
	"and the files that they have written outside volumes. To avoid that, roll the service back first."

var resumeWarnings = map[string]string{"start": resumeWarning, "restart": resumeWarning}

// changeProject starts an operation on a project's services, after a question if there is one.
func (r *request) changeProject(verb, needs, question string, change func(context.Context, *project.Project, []api.Service) error) (outcome, error) {
	if err := r.need(needs); err != nil {
		return outcome{}, err
	}
	found, err := projectPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	services := slices.DeleteFunc(found.Services, func(s api.Service) bool { return s.State == api.ServiceDeleting })
	if r.confirmed() {
		services = withIDs(services, r.PostForm["id"])
	}
	if slices.ContainsFunc(services, func(s api.Service) bool { return s.State == api.ServicePaused || s.State == api.ServiceFailed }) {
		question = strings.TrimSpace(question + " " + resumeWarnings[verb])
	}
	c, ids := r.Client, mapped(services, servicePages.id)
	switch {
	case len(services) == 0:
		return outcome{}, fmt.Errorf("%w: project %s has no services to %s; deploy it again", cluster.ErrConflict, found.Name, verb)
	case question != "" && !r.confirmed():
		r.PostForm["id"] = ids
		return r.confirm(confirmation{
			Title:   capitalized(verb) + " project " + found.Name + "?",
			Text:    question,
			Items:   mapped(services, nouns.LocalName),
			Button:  capitalized(verb) + " " + count(len(services), "service"),
			Cancel:  r.Path("projects", found.Name),
			Command: r.operationCommand(verb, found),
		})
	}
	request := operation.Request{Tenant: r.Tenant.ID, Project: found.Name, Verb: verb, By: r.Caller.Name}
	err = r.site.deploys.operations.Start(r.Context(), request, func(ctx context.Context, observer deploy.Observer) error {
		p, err := project.Open(ctx, c, found.Name, observer)
		if err != nil {
			return err
		}
		return change(ctx, p, withIDs(p.Services, ids))
	})
	return outcome{to: r.Path("projects", found.Name, "progress")}, err
}

// operationCommand is empty for a manifest, which has no such commands.
func (r *request) operationCommand(verb string, p nouns.Project) string {
	if !allCompose(p.Services) {
		return ""
	}
	return r.command("compose", "-p", p.Name, verb)
}

func cancelOperation(r *request) (outcome, error) {
	if err := r.need("put-source"); err != nil {
		return outcome{}, err
	}
	started, _ := strconv.ParseInt(r.Value("started"), 10, 64) // garbage names no operation
	r.site.deploys.operations.Cancel(r.Context(), r.Tenant.ID, r.PathValue("ref"), time.Unix(0, started))
	return outcome{to: r.Path("projects", r.PathValue("ref"), "progress")}, nil
}

// progressData is the data of project-progress.html.
type progressData struct {
	*operation.Progress // nil if this server has none
	State               string
	Exists              bool // the project has a page
	Services            []progressRow
	Addresses           []projectService

	Reason    string // of a failure
	Unchanged bool   // it has failed before its first change
	Failed    *link  // the log of the service that has failed
	Form      string // address of the form that it came from
	Rollback  bool   // the caller can return the project to an earlier version
}

type progressRow struct {
	api.Service
	LocalName, Status string
	Pull              *project.Pull
}

func progressPage(r *request) (page, error) {
	if err := r.need(progressOperation); err != nil {
		return page{}, err
	}
	name := r.PathValue("ref")
	data := progressData{Progress: r.site.deploys.operations.Latest(r.Tenant.ID, name)}
	found, err := projectPages.get(r) // after the operation, so that it is no older
	p := page{template: "project-progress.html", Title: "Deploy " + name, Crumbs: projectPages.crumbs(r), Assets: projectPages.untyped.assets, Data: &data}
	switch data.Exists = err == nil; {
	case err != nil && !errors.Is(err, cluster.ErrNotFound):
		return p, err
	case data.Progress == nil && data.Exists:
		return page{redirect: r.Path("projects", name)}, nil
	case data.Progress == nil:
		return p, fmt.Errorf("%w; if you have just deployed it, the web server has restarted before the first change, so deploy it again", err)
	case data.Exists:
		p.Crumbs = append(p.Crumbs, link{Title: name, Path: r.Path("projects", name)})
	}
	p.Title, p.Command, p.watch = capitalized(data.Verb)+" "+name, r.command("show", "project", name), projectPages.untyped.watched()
	for _, s := range firstPage(found.Services) {
		row := progressRow{Service: found.Shown(s), LocalName: nouns.LocalName(s), Status: data.Statuses[nouns.LocalName(s)]}
		if at := slices.IndexFunc(data.Pulls, func(pull project.Pull) bool { return pull.Service == row.LocalName }); at >= 0 {
			row.Pull = &data.Pulls[at]
		}
		data.Services = append(data.Services, row)
	}
	switch {
	case data.Running():
		data.State, p.every = "running", shortestPause
	case data.Err != nil:
		data.State = "failed"
		r.explainFailure(&data)
		unfinished := found.Source != nil && found.Source.Earlier > 0 && found.Source.State != cluster.SourceDeployed
		data.Rollback = unfinished && r.May("put-source")
	default:
		data.State = "succeeded"
		if data.Verb != "stop" {
			data.Addresses, err = r.addressesOf(name)
			return p, err
		}
	}
	return p, nil
}

func (r *request) explainFailure(data *progressData) {
	data.Reason = data.Err.Error()
	if _, panicked := errors.AsType[operation.Panic](data.Err); panicked || api.ProblemOf(data.Err).Code != "internal" {
		data.Reason = r.problemOf(data.Err).Detail
	}
	if api.ProblemOf(data.Err).Status == http.StatusUnauthorized {
		data.Reason = "the session of " + data.By + ", in whose name it ran, has ended"
	}
	if errors.Is(data.Err, operation.ErrCancelled) {
		data.State = "cancelled"
	}
	failed := func(s progressRow) bool {
		return s.Failure != nil && s.Failure.Service == s.Name || s.LastFailure != nil
	}
	if failure, ok := errors.AsType[*project.Failure](data.Err); ok {
		data.Reason, failed = failure.Text, func(s progressRow) bool { return s.Name == failure.Service }
	}
	if at := slices.IndexFunc(data.Services, failed); at >= 0 {
		data.Failed = &link{Title: data.Services[at].LocalName, Path: r.Path("services", data.Services[at].Name, "log")}
	}
	if _, data.Unchanged = errors.AsType[*deploy.UnchangedError](data.Err); data.Unchanged || !data.Exists {
		data.Form = r.draftOf(data.Progress)
	}
}

// addressesOf returns the services of a project that can be reached from outside.
func (r *request) addressesOf(name string) (reachable []projectService, err error) {
	p, err := project.Open(r.Context(), r.Client, name, nil)
	if err != nil {
		return nil, err
	}
	routes, err := r.routesOf(p.Services...)
	for _, s := range firstPage(p.Services) {
		if ranges := firstPage(nouns.PortRanges(p.Ports(s))); len(ranges)+len(s.ExternalIPs)+len(s.Routes) > 0 {
			reachable = append(reachable, projectService{Service: s, LocalName: nouns.LocalName(s), Ranges: ranges, URLs: routes[s.Name]})
		}
	}
	return reachable, err
}
