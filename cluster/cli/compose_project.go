package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Labels of the services that up creates. The first distinguishes them from the services of a
// manifest with the same name; the second distinguishes directories with the same base name.
const (
	projectLabel   = api.ComposeLabel
	directoryLabel = "compose.directory"
)

// liveProject is the current state of a Compose project in the cluster.
type liveProject struct {
	compose.Identity
	client    *client.Client            // for the project's tenant
	services  []api.Service             // in start order
	others    []api.Service             // the tenant's other services
	inactive  []string                  // names of the services that the command skips because of their profiles
	instances map[string][]api.Instance // by service name
	workloads map[string]api.Workload   // the tenant's private workloads, as read by findProject
}

// tenantClient limits an operator's client to one tenant.
func tenantClient(ctx context.Context, c *client.Client) (*client.Client, error) {
	tenant, err := actingTenant(ctx, c, nil)
	return c.ForTenant(tenant), err
}

func findProject(ctx context.Context, c *client.Client, id compose.Identity) (*liveProject, error) {
	c, err := tenantClient(ctx, c)
	if err != nil {
		return nil, err
	}
	all, err := c.Workloads(ctx)
	if err != nil {
		return nil, err
	}
	p := &liveProject{Identity: id, client: c, workloads: map[string]api.Workload{}}
	for _, w := range all {
		if w.Visibility == cluster.Private {
			p.workloads[w.Name] = w
		}
	}
	return p.current(ctx)
}

// current reads the project's services and instances again.
func (p *liveProject) current(ctx context.Context) (*liveProject, error) {
	all, err := p.client.Services(ctx)
	if err != nil {
		return nil, err
	}
	now := &liveProject{Identity: p.Identity, client: p.client, workloads: p.workloads, instances: map[string][]api.Instance{}}
	slices.SortFunc(all, nouns.ByName(services.Name))
	own := map[string]api.Service{}
	for _, s := range all {
		if isCompose(s) && s.Project == p.Name {
			own[s.Name] = s
		} else {
			now.others = append(now.others, s)
		}
	}
	order, _ := cluster.StartOrder(slices.Sorted(maps.Keys(own)), func(name string) []cluster.Dependency { return own[name].DependsOn })
	for _, name := range order {
		now.services = append(now.services, own[name])
	}
	members, err := p.client.Instances(ctx, client.InstanceFilter{Labels: []string{projectLabel + "=" + p.Name}})
	slices.SortFunc(members, nouns.ByName(instances.Name))
	for _, i := range members {
		now.instances[i.Service] = append(now.instances[i.Service], i)
	}
	return now, err
}

func isCompose(s api.Service) bool { return s.Project != "" && s.Labels[projectLabel] == s.Project }

// composeName is the name of a service in its Compose file.
func composeName(s api.Service) string { return nouns.LocalName(s) }

func composeNames(all []api.Service) string { return strings.Join(namesOf(all, composeName), ", ") }

func (p *liveProject) service(name string) (api.Service, bool) {
	if at := slices.IndexFunc(p.services, func(s api.Service) bool { return s.Name == name }); at >= 0 {
		return p.services[at], true
	}
	return api.Service{Name: name}, false
}

// selected returns the services with these Compose names in start order. Without names, it returns
// all but those of inactive profiles.
func (p *liveProject) selected(names []string) ([]api.Service, error) {
	if len(names) == 0 {
		return where(p.services, func(s api.Service) bool { return !p.skips(s) }), nil
	}
	known := namesOf(p.services, composeName)
	for _, name := range names {
		switch near := terminal.Nearest(name, known); {
		case slices.Contains(known, name):
		case len(known) == 0:
			return nil, p.notUp()
		case len(near) > 0:
			return nil, fmt.Errorf("%w in project %s; did you mean %s?", cluster.NotFound("service", name), p.Name, strings.Join(near, " or "))
		default:
			return nil, fmt.Errorf("%w in project %s, which has %s", cluster.NotFound("service", name), p.Name, composeNames(p.services))
		}
	}
	return where(p.services, func(s api.Service) bool { return slices.Contains(names, composeName(s)) }), nil
}

func (p *liveProject) skips(s api.Service) bool { return slices.Contains(p.inactive, s.Name) }

// noteSkipped names the services of inactive profiles, and the command that includes them.
func (p *liveProject) noteSkipped(log io.Writer, command string) {
	if skipped := where(p.services, p.skips); len(skipped) > 0 {
		notes(log)(fmt.Sprintf("skipped services of inactive profiles: %s; `ciao compose --profile '*' %s` includes them", composeNames(skipped), command))
	}
}

func (p *liveProject) notUp() error {
	return fmt.Errorf("%w; `ciao compose up` creates it, and `ciao compose ls` lists the projects", cluster.NotFound("project", p.Name))
}

// startedFrom is the directory that up has recorded, if any.
func (p *liveProject) startedFrom() string {
	if len(p.services) == 0 {
		return ""
	}
	return p.services[0].Labels[directoryLabel]
}

// directory returns the project's directory, shortened to fit in a label.
func (p *liveProject) directory() string {
	return strings.ToValidUTF8(p.Directory[max(0, len(p.Directory)-cluster.MaxLabelValue):], "")
}

// checkDirectory refuses a project that is only named after its directory, if another directory of
// that name has started it.
func (p *liveProject) checkDirectory() error {
	if from := p.startedFrom(); p.Implied && from != "" && from != p.directory() {
		return conflict("project %s was started from %s, and this is %s; for another project, give it a name with `name:` or -p; "+
			"for the same one, use -p %[1]s, or move it here with `ciao compose up --take-over`", p.Name, from, p.Directory)
	}
	return nil
}

// holdsData reports whether deleting a service's instances would discard data in a VOLUME of their
// image.
func (p *liveProject) holdsData(s api.Service) bool {
	return slices.ContainsFunc(p.instances[s.Name], func(i api.Instance) bool { return i.OnlyCopy })
}

// checked reports whether an instance's workload has a health check of its own. Without one, a
// service's instance passes as soon as it is on the network.
func (p *liveProject) checked(i api.Instance) bool {
	h := p.workloads[i.Workload].Health
	return h != nil && !h.FromImage
}

// named reports whether a name is of the form that the project gives its workloads and volumes.
func (p *liveProject) named(name string) bool { return strings.HasPrefix(name, p.Name+"-") }

func where[T any](items []T, holds func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !holds(item) })
}

// unlessGone returns nil for a not-found error, and any other error unchanged.
func unlessGone(err error) error {
	if errors.Is(err, cluster.ErrNotFound) {
		return nil
	}
	return err
}

// completed reports whether an instance has exited with code 0.
func completed(i api.Instance) bool {
	return i.State == cluster.Exited && i.ExitCode != nil && *i.ExitCode == 0
}
