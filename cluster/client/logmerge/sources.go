package logmerge

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Source lists instances. over reports that no more instances will start, and that the listed ones
// will print nothing more.
type Source func(context.Context, *client.Client) (members []api.Instance, over bool, err error)

// Instance returns a source of one instance. The source is over when the instance has ended.
func Instance(id string) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Instance, bool, error) {
		i, err := c.Instance(ctx, id)
		return []api.Instance{i}, i.State.Settled() && !printing(i) && i.State != cluster.Missing, err
	}
}

// Service returns a source of a service's instances. The source is over when the service is
// deleted.
func Service(id string) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Instance, bool, error) {
		members, err := c.Instances(ctx, client.InstanceFilter{Service: id})
		return members, false, err
	}
}

// Run returns a source of the instances of one run of a job.
func Run(id string, number uint64) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Instance, bool, error) {
		job, err := c.Job(ctx, id) // first, so that a finished run has all its instances
		if err != nil {
			return nil, false, err
		}
		over := true
		for _, run := range job.Runs {
			over = over && (run.Number != number || run.State != cluster.RunRunning)
		}
		all, err := c.Instances(ctx, client.InstanceFilter{Job: id})
		return slices.DeleteFunc(all, func(i api.Instance) bool { return i.Run != number }), over, err
	}
}

// printing reports whether an instance's log may grow without a change of its state.
func printing(i api.Instance) bool {
	return i.State == cluster.Starting || i.State == cluster.Active || i.State == cluster.Stopping
}
