package usecase

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// containerTimeout bounds a node's answer.
const containerTimeout = time.Minute

// StopWithin is like [Controller.StopInstance], but a non-empty grace period overrides the
// workload's. It accepts instances of any kind.
func (c *Controller) StopWithin(ctx context.Context, scope, ref, grace string, match ...Tag) (cluster.Instance, error) {
	if grace == "" {
		return c.StopInstance(ctx, scope, ref, match...)
	}
	parsed, err := cluster.ParseGrace(grace)
	if err != nil || parsed < 0 || parsed > cluster.MaxStopGrace {
		return cluster.Instance{}, fmt.Errorf("%w: grace must be a duration from 0s to %s", cluster.ErrInvalid, cluster.MaxStopGrace)
	}
	return c.changeInstance(ctx, scope, ref, match, func(r store.Tx, i *cluster.Instance, now time.Time) error {
		if i.Desired == cluster.WantActive {
			i.Grace = parsed
		}
		return wantStopped(r, i, now)
	})
}

// Signal sends a signal to a container's main process.
func (c *Controller) Signal(ctx context.Context, scope, ref string, signal cluster.Signal) error {
	if signal.Number() == 0 {
		return fmt.Errorf("%w: %.32q is not a signal; write a name such as SIGHUP, or a number", cluster.ErrInvalid, signal)
	}
	return c.askContainer(ctx, scope, ref, "receive signals", payload.OpenStream{Signal: &payload.Signal{Number: signal.Number()}})
}

// ExecDetached starts a command in a container, without input or output, and does not wait for it.
func (c *Controller) ExecDetached(ctx context.Context, scope, ref string, request ExecRequest) error {
	if err := request.validate(); err != nil {
		return err
	}
	return c.askContainer(ctx, scope, ref, "run detached commands", payload.OpenStream{ExecDetached: &payload.ExecWith{
		Exec:        payload.Exec{Command: request.Command},
		User:        request.User,
		Directory:   request.Directory,
		Environment: request.Environment,
	}})
}

func (c *Controller) askContainer(ctx context.Context, scope, ref, ability string, open payload.OpenStream) error {
	ctx, cancel := context.WithTimeout(ctx, containerTimeout)
	defer cancel()
	instance, err := c.target(ctx, scope, ref)
	switch {
	case err != nil:
		return err
	case instance.Kind != cluster.KindContainer:
		return fmt.Errorf("%w: instance %s is a %s, and only containers %s", cluster.ErrInvalid, instance.Name, instance.Kind, ability)
	case open.Signal != nil && instance.State == cluster.Stopping: // SIGKILL cuts its grace period short
	default:
		if err := c.needsActive(instance, "only active ones "+ability); err != nil {
			return err
		}
	}
	node, err := c.open(ctx, instance, open)
	if err != nil {
		return err
	}
	_, err = stream.Attend(ctx, node, stream.Terminal{Output: io.Discard, Errors: io.Discard})
	return err
}
