package controller

import (
	"context"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// NodeRequests lets control loops use a controller's streams. It implements loop.Nodes.
type NodeRequests struct{ Controller *Controller }

// Log writes the last lines that an instance has printed.
func (n NodeRequests) Log(ctx context.Context, instance string, lines int, w io.Writer) error {
	conn, err := n.Controller.OpenLogs(ctx, Operator, instance, LogsRequest{Lines: lines})
	if err == nil {
		_, err = stream.Attend(ctx, conn, stream.Terminal{Output: w, Errors: w})
	}
	return err
}

// Pull returns when an instance's node has an image for the instance's tenant.
func (n NodeRequests) Pull(ctx context.Context, instance, image string, policy cluster.PullPolicy) error {
	i, err := n.Controller.Instance(ctx, Operator, instance)
	if err != nil {
		return err
	}
	conn, err := n.Controller.open(ctx, i, payload.OpenStream{Pull: &payload.Pull{Tenant: i.Tenant, Image: image, Policy: policy}})
	if err == nil {
		_, err = stream.Attend(ctx, conn, stream.Terminal{Output: io.Discard, Errors: io.Discard})
	}
	return err
}

// Task is a task.Runner.
func (n NodeRequests) Task(ctx context.Context, node string, request task.Request, report task.Report) (task.Result, error) {
	if repository := request.Repository(); repository != nil && !repository.Trusted {
		nodes, err := n.Controller.Nodes(ctx)
		if err != nil {
			return task.Result{}, task.Interrupted(err)
		}
		repository.Machines = nil
		for _, node := range nodes {
			repository.Machines = append(append(repository.Machines, node.Addresses...), node.Underlay...)
		}
	}
	conn, err := n.Controller.open(ctx, cluster.Instance{Node: node, Tenant: request.Tenant}, payload.OpenStream{Task: true})
	if err != nil {
		return task.Result{}, task.Interrupted(err)
	}
	return task.Call(ctx, conn, request, report)
}
