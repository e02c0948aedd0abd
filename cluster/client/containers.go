package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// StopInstanceWithin is like StopInstance, but overrides the workload's grace period. The override
// has no effect if the instance is already stopping, or if the controller is too old to support it.
func (c *Client) StopInstanceWithin(ctx context.Context, ref string, grace time.Duration) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodPost, "instances/"+url.PathEscape(ref)+"/stop", values("grace", grace.String()), nil)
}

// SignalInstance sends a signal to the main process of a container.
func (c *Client) SignalInstance(ctx context.Context, ref string, signal cluster.Signal) error {
	return c.postToInstance(ctx, ref, "signal", "signals", api.SignalInstance{Signal: signal})
}

// ExecDetached starts a command in a container, without input or output, and does not wait for it.
func (c *Client) ExecDetached(ctx context.Context, ref string, request api.ExecDetached) error {
	return c.postToInstance(ctx, ref, "commands", "detached commands", request)
}

func (c *Client) postToInstance(ctx context.Context, ref, route, feature string, request any) error {
	err := c.call(ctx, http.MethodPost, "instances/"+url.PathEscape(ref)+"/"+route, nil, request, nil)
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Kind == "" && errors.Is(err, cluster.ErrNotFound) {
		return c.tooOld(feature)
	}
	return err
}
