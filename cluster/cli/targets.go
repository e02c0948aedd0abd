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

// members lists the instances of a target; for a job, those of the run that was its last when it
// was found. over means that no others will start.
func (t target) members(ctx context.Context, c *client.Client) (members []api.Instance, over bool, err error) {
	switch {
	case t.instance != nil:
		var instance api.Instance
		instance, err = c.Instance(ctx, t.instance.ID)
		members, over = []api.Instance{instance}, instance.State.Settled() && !printing(instance) && instance.State != cluster.Missing
	case t.service != nil:
		members, err = c.Instances(ctx, client.InstanceFilter{Service: t.service.ID})
	default:
		members, over, err = runMembers(ctx, c, *t.job)
	}
	if errors.Is(err, cluster.ErrNotFound) {
		return nil, true, nil
	}
	return members, over, err
}

func runMembers(ctx context.Context, c *client.Client, job api.Job) (members []api.Instance, over bool, err error) {
	number := job.Runs[len(job.Runs)-1].Number
	if job, err = c.Job(ctx, job.ID); err != nil { // first, so that a finished run has all its instances
		return nil, false, err
	}
	over = true
	for _, run := range job.Runs {
		over = over && (run.Number != number || run.State != cluster.RunRunning)
	}
	all, err := c.Instances(ctx, client.InstanceFilter{Job: job.ID})
	for _, instance := range all {
		if instance.Run == number {
			members = append(members, instance)
		}
	}
	return members, over, err
}

// printing reports whether an instance's log may grow without a change of its state.
func printing(i api.Instance) bool {
	return i.State == cluster.Starting || i.State == cluster.Active || i.State == cluster.Stopping
}
