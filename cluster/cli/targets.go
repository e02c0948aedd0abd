package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/composecmd"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// targets are the arguments of commands that accept a service, or also a job, in place of an
// instance.
type targets struct{ jobs bool }

// target is one of an instance, a service and a job.
type target struct {
	instance *api.Instance
	service  *api.Service
	job      *api.Job
}

func (targets) asOperator() bool { return false }

// names ignores the errors of services and jobs, which an older controller does not have.
func (t targets) names(ctx context.Context, c *client.Client) ([]string, error) {
	names, err := instances.names(ctx, c)
	all, _ := c.Services(ctx)
	names = append(names, lists.Map(all, func(s api.Service) string { return s.Name })...)
	if t.jobs {
		all, _ := c.Jobs(ctx)
		names = append(names, lists.Map(all, func(j api.Job) string { return j.Name })...)
	}
	return unique(names), err
}

// find looks up NAME or KIND/NAME. An instance comes before a service, and that before a job.
func (t targets) find(ctx context.Context, c *client.Client, ref string) (found target, err error) {
	kinds, name := []string{"instance", "service"}, ref
	if t.jobs {
		kinds = append(kinds, "job")
	}
	if kind, rest, _ := strings.Cut(ref, "/"); rest != "" && slices.Contains(kinds, kind) {
		kinds, name = []string{kind}, rest
	}
	var missing error // of the first kind
	for _, k := range kinds {
		switch k {
		case "instance":
			found.instance, err = pointerTo(c.Instance(ctx, name))
		case "service":
			found.service, err = pointerTo(c.Service(ctx, name))
		case "job":
			found.job, err = pointerTo(c.Job(ctx, name))
		}
		if !errors.Is(err, cluster.ErrNotFound) {
			return found, err
		}
		missing = cmp.Or(missing, err)
	}
	return found, instances.hint(ctx, c, name, missing)
}

// resolve accepts two more ways to name a target: kubectl's pod/NAME and deployment/NAME, and the
// name of a service in the Compose file of the working directory, unless a target has that name.
// It returns what [targets.find] takes.
func (t targets) resolve(ctx context.Context, s *session, c *client.Client, ref string) string {
	kind, name := othertools.SplitKind(ref)
	if kind != "" {
		ref = kind + "/" + name
	}
	if kind != "" && kind != "service" {
		return ref
	}
	if _, err := s.localIdentity(ctx); err != nil {
		return ref
	}
	if _, err := t.find(ctx, c, ref); errors.Is(err, cluster.ErrNotFound) {
		if service, found := s.localService(ctx, c, name); found {
			return "service/" + service.Name
		}
	}
	return ref
}

// instanceFor is [targets.resolve] for commands that need one instance. Of a service, it takes the
// first that runs.
func (s *session) instanceFor(ctx context.Context, c *client.Client, ref string) string {
	kind, name := othertools.SplitKind(targets{}.resolve(ctx, s, c, ref))
	switch kind {
	case "instance":
		return name
	case "service":
		members, err := findInstances(ctx, c, client.InstanceFilter{Service: name}, client.Query{})
		if err != nil || len(members) == 0 {
			return name // the command reports what is wrong with the service
		}
		return members[max(0, slices.IndexFunc(members, func(i api.Instance) bool { return i.State == cluster.Active }))].ID
	}
	return ref
}

// localIdentity identifies the Compose project of the working directory.
func (s *session) localIdentity(ctx context.Context) (id compose.Identity, err error) {
	options := compose.Options{Environ: s.host.Environ(), Stdin: strings.NewReader("")}
	if options.WorkingDir, err = s.host.Getwd(); err != nil {
		return id, err
	}
	return terminal.Interruptible(ctx, func() (compose.Identity, error) { return compose.Identify(ctx, options) })
}

// localProject returns the Compose project of the working directory, or nil if there is none or it
// cannot be read.
func (s *session) localProject(ctx context.Context, c *client.Client) *project.Project {
	id, err := s.localIdentity(ctx)
	if err != nil {
		return nil
	}
	p, err := composecmd.Find(ctx, c, id)
	if err != nil || p.CheckDirectory() != nil {
		return nil
	}
	return p
}

// localService finds a service of the local project by its name in the Compose file.
func (s *session) localService(ctx context.Context, c *client.Client, name string) (service api.Service, found bool) {
	if p := s.localProject(ctx, c); p != nil {
		if selected, err := p.Select([]string{name}); err == nil {
			return selected[0], true
		}
	}
	return service, false
}

func pointerTo[T any](result T, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	return &result, nil
}

// logSource returns the instances whose logs a target stands for.
func (t target) logSource() (logmerge.Source, error) {
	switch {
	case t.instance != nil:
		return logmerge.Instance(t.instance.ID), nil
	case t.service != nil:
		return logmerge.Service(t.service.ID), nil
	case len(t.job.Runs) == 0:
		return nil, exit.Conflict("job %s has not run yet; `ciao start job %[1]s` runs it", t.job.Name)
	}
	return logmerge.Run(t.job.ID, t.job.Runs[len(t.job.Runs)-1].Number), nil
}
