package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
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
	names = append(names, namesOf(all, func(s api.Service) string { return s.Name })...)
	if t.jobs {
		all, _ := c.Jobs(ctx)
		names = append(names, namesOf(all, func(j api.Job) string { return j.Name })...)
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
		return nil, conflict("job %s has not run yet; `ciao start job %[1]s` runs it", t.job.Name)
	}
	return logmerge.Run(t.job.ID, t.job.Runs[len(t.job.Runs)-1].Number), nil
}
