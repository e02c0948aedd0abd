package nouns

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Project is the services, jobs and volumes of a tenant that name the same project. It exists for
// as long as one of them or its source does.
type Project struct {
	Name   string `json:"name"`
	Tenant string `json:"tenant"`
	// State is that of the service that needs the most attention, or one of the states below.
	State    api.ServiceState `json:"state"`
	Reason   string           `json:"reason"`
	Services []api.Service    `json:"services"`
	Jobs     []api.Job        `json:"jobs"`
	Volumes  []api.Volume     `json:"volumes"`

	// Attention is the worst concern of its services, jobs, volumes and last deployment.
	Attention *cluster.Concern `json:"attention,omitempty"`
	// Source describes the files that it was last deployed from; nil if none are recorded.
	Source *api.Source `json:"source,omitempty"`

	stopped map[string]bool // by id: the services whose instances have all been stopped on request
}

// States that only a project has.
const (
	ProjectDown       api.ServiceState = "down"        // it has neither services nor jobs
	ProjectNoServices api.ServiceState = "no-services" // likewise, but it is a manifest, whose plain instances may run
	ProjectJobs       api.ServiceState = "jobs-only"   // it has jobs, and no services
	ProjectStopped    api.ServiceState = "stopped"     // each of its services was stopped, or has ended
)

// Shown returns a service of the project with the state ProjectStopped if it was stopped on
// request. The API reports such a service as degraded.
func (p Project) Shown(s api.Service) api.Service {
	if p.stopped[s.ID] {
		s.State, s.Reason = ProjectStopped, ""
	}
	return s
}

// Projects are manifests and Compose projects.
var Projects = Noun[Project]{
	Plural:  "projects",
	Name:    func(p Project) string { return p.Name },
	Tenant:  func(p Project) string { return p.Tenant },
	Columns: "name, state, services, jobs, volumes, reason",
	Details: "name, state, reason, services, jobs, volumes, tenant",
	Values: map[string]func(Project) string{
		"services": func(p Project) string { return fmt.Sprintf("%d/%d", p.settled(), len(p.Services)) },
		"jobs":     func(p Project) string { return terminal.Text(len(p.Jobs)) },
		"volumes":  func(p Project) string { return terminal.Text(len(p.Volumes)) },
	},
	List: listProjects,
	Get:  getProject,

	Attention: func(p Project) *cluster.Concern { return p.Attention },
}

// LocalName is the name of a service within its project: its first alias, which is its name in a
// Compose file, or else its own.
func LocalName(s api.Service) string {
	if len(s.Aliases) > 0 {
		return s.Aliases[0]
	}
	return s.Name
}

func listProjects(c *client.Client, outer context.Context) ([]Project, error) {
	var all Project
	var sources []api.Source
	group, ctx := errgroup.WithContext(outer)
	group.Go(func() (err error) { all.Services, err = Services.List(c, ctx); return err })
	group.Go(func() (err error) { all.Jobs, err = Jobs.List(c, ctx); return err })
	group.Go(func() (err error) { all.Volumes, err = Volumes.List(c, ctx); return err })
	group.Go(func() (err error) { sources, err = c.Sources(ctx); return err })
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var err error
	if all.stopped, err = stoppedServices(outer, c, all.Services); err != nil {
		return nil, err
	}
	return all.split(sources), nil
}

// stoppedServices finds the services of projects that are down only because they were stopped.
func stoppedServices(ctx context.Context, c *client.Client, all []api.Service) (map[string]bool, error) {
	quiet := slices.DeleteFunc(slices.Clone(all), func(s api.Service) bool {
		return s.Project == "" || s.State != api.ServiceDegraded || s.Ready > 0 || s.Attention != nil
	})
	if len(quiet) == 0 {
		return nil, nil
	}
	instances, err := c.Instances(ctx, client.InstanceFilter{State: string(cluster.Stopped)})
	counts, stopped := map[[2]string]int{}, map[string]bool{}
	for _, i := range instances {
		counts[[2]string{i.Tenant, i.Service}]++
	}
	for _, s := range quiet {
		stopped[s.ID] = counts[[2]string{s.Tenant, s.Name}]+s.Ended >= s.Count
	}
	return stopped, err
}

func getProject(c *client.Client, ctx context.Context, name string) (Project, error) {
	all, err := listProjects(c, ctx)
	all = slices.DeleteFunc(all, func(p Project) bool { return p.Name != name })
	switch {
	case err != nil:
		return Project{}, err
	case len(all) == 0:
		return Project{}, cluster.NotFound("project", name)
	case len(all) > 1:
		return Project{}, fmt.Errorf("%w: several tenants have a project %s; choose a tenant", cluster.ErrConflict, name)
	}
	return all[0], nil
}

// split groups resources by tenant and project. Projects and their resources are sorted by name.
func (all Project) split(sources []api.Source) (projects []Project) {
	index := map[[2]string]int{}
	of := func(tenant, name string) *Project {
		n, known := index[[2]string{tenant, name}]
		if !known {
			n, index[[2]string{tenant, name}] = len(projects), len(projects)
			projects = append(projects, Project{Name: name, Tenant: tenant, Services: []api.Service{}, Jobs: []api.Job{}, Volumes: []api.Volume{}})
		}
		return &projects[n]
	}
	sorting.Sort(all.Services, ByName(LocalName))
	sorting.Sort(all.Jobs, ByName(Jobs.Name))
	sorting.Sort(all.Volumes, ByName(Volumes.Name))
	for _, s := range all.Services {
		p := of(s.Tenant, s.Project)
		p.Services = append(p.Services, s)
	}
	for _, j := range all.Jobs {
		p := of(j.Tenant, j.Project)
		p.Jobs = append(p.Jobs, j)
	}
	for _, v := range all.Volumes {
		p := of(v.Tenant, v.Project)
		p.Volumes = append(p.Volumes, v)
	}
	for _, s := range sources {
		of(s.Tenant, s.Name).Source = &s
	}
	projects = slices.DeleteFunc(projects, func(p Project) bool { return p.Name == "" })
	for n := range projects {
		projects[n].stopped = all.stopped
		projects[n].summarize()
		projects[n].judge()
	}
	sorting.SortStable(projects, ByName(func(p Project) string { return p.Name }))
	return projects
}

// byProgress orders the states of services whose concerns are equal, from the most settled.
var byProgress = []api.ServiceState{
	api.ServiceEnded, api.ServiceReady, ProjectStopped, api.ServiceWaiting, api.ServiceUpdating, api.ServiceDeleting,
	api.ServiceDegraded, api.ServiceRollingBack, api.ServicePaused, api.ServiceFailed,
}

func (p *Project) summarize() {
	if p.State = ProjectDown; len(p.Jobs) > 0 {
		p.State = ProjectJobs
	} else if p.Source != nil && p.Source.Format == cluster.SourceManifest {
		p.State = ProjectNoServices
	}
	if len(p.Services) == 0 {
		return
	}
	var shown []api.Service
	for _, s := range p.Services {
		shown = append(shown, p.Shown(s))
	}
	worst := slices.MaxFunc(shown, func(a, b api.Service) int {
		return cmp.Or(a.Attention.Rank()-b.Attention.Rank(), slices.Index(byProgress, a.State)-slices.Index(byProgress, b.State))
	})
	switch p.State = worst.State; {
	case p.State == ProjectStopped:
		if slices.ContainsFunc(shown, func(s api.Service) bool { return s.Ready > 0 }) {
			p.State, p.Reason = api.ServiceDegraded, LocalName(worst)+" is stopped"
		}
	case len(worst.WaitsFor) > 0:
		p.Reason = LocalName(worst) + " " + worst.Reason
	case p.settled() < len(p.Services):
		p.Reason = strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", LocalName(worst), worst.State, worst.Reason), ": ")
	}
}

// judge adopts the worst concern of the project's parts. It becomes the reason, unless the state of
// a troubled service has one. An unfinished deployment is the reason if there is no other.
func (p *Project) judge() {
	adopt := func(name string, c *cluster.Concern, keepReason bool) {
		if c.Rank() <= p.Attention.Rank() {
			return
		}
		if p.Attention = c; !keepReason {
			p.Reason = name + ": " + c.Text()
		}
	}
	for _, s := range p.Services {
		adopt(LocalName(s), s.Attention, s.State == p.State && s.Reason != "" && s.State != api.ServiceReady)
	}
	for _, j := range p.Jobs {
		adopt("job "+j.Name, j.Attention, false)
	}
	for _, v := range p.Volumes {
		adopt("volume "+v.Name, v.Attention, false)
	}
	if p.Source != nil && p.Source.Attention.Rank() > p.Attention.Rank() {
		p.Attention, p.Reason = p.Source.Attention, cmp.Or(p.Reason, p.Source.Attention.Text())
	}
}

// settled counts the services that are ready or have ended.
func (p Project) settled() (n int) {
	for _, s := range p.Services {
		if s.State == api.ServiceReady || s.State == api.ServiceEnded {
			n++
		}
	}
	return n
}
