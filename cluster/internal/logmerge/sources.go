package logmerge

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Source lists logs. over reports that no more instances will start, and that the listed ones
// will print nothing more.
type Source func(context.Context, *client.Client) (members []api.Log, over bool, err error)

// Of returns the present logs of instances. Their ids are those of the instances.
func Of(instances ...api.Instance) (logs []api.Log) {
	for _, i := range instances {
		logs = append(logs, api.Log{
			ID: i.ID, Name: i.Name, Instance: i.ID, Node: i.Node, Tenant: i.Tenant, Service: i.Service, Job: i.Job,
			State: i.State, Generation: i.Generation, Restarts: i.Restarts,
		})
	}
	return logs
}

// Listed returns a source of the logs that the controller lists, for [Options.Previous]. It is
// never over, because a name can be used again.
func Listed(filter client.LogFilter) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		logs, err := c.ListLogs(ctx, filter)
		return logs, false, err
	}
}

// Instance returns a source of one instance. The source is over when the instance has ended.
func Instance(id string) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		i, err := c.Instance(ctx, id)
		return Of(i), i.State.Settled() && !printing(i.State) && i.State != cluster.Missing, err
	}
}

// Service returns a source of a service's instances. The source is over when the service is
// deleted.
func Service(id string) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		members, err := c.Instances(ctx, client.InstanceFilter{Service: id})
		return Of(members...), false, err
	}
}

// Run returns a source of the instances of one run of a job.
func Run(id string, number uint64) Source {
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		job, err := c.Job(ctx, id) // first, so that a finished run has all its instances
		if err != nil {
			return nil, false, err
		}
		over := true
		for _, run := range job.Runs {
			over = over && (run.Number != number || run.State != cluster.RunRunning)
		}
		all, err := c.Instances(ctx, client.InstanceFilter{Job: id})
		return Of(slices.DeleteFunc(all, func(i api.Instance) bool { return i.Run != number })...), over, err
	}
}

// printing reports whether an instance's log may grow without a change of its state.
func printing(s cluster.State) bool {
	return s == cluster.Starting || s == cluster.Active || s == cluster.Stopping
}

// mayGrow reports whether the last line of a log may be unfinished, although its state has not
// changed yet.
func mayGrow(l api.Log) bool {
	return l.Ended.IsZero() && l.State != cluster.Stopped && l.State != cluster.Exited && l.State != cluster.Failed
}
