package usecase

import (
	"context"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// ConnectProxy sends updates to a node's ingress proxy, and receives its statuses.
func (c *Controller) ConnectProxy(ctx context.Context, node string, updates io.Reader, statuses io.Writer) error {
	conn, err := c.open(ctx, cluster.Instance{Node: node}, payload.OpenStream{Ingress: &payload.Ingress{}})
	if err == nil {
		_, err = stream.Attend(ctx, conn, stream.Terminal{Input: updates, Output: statuses, Errors: io.Discard})
	}
	return err
}

// RequestLog writes the last requests that a node's proxy has served for a service. Its deadline is
// short, because a dead node delays the answer of all others.
func (c *Controller) RequestLog(ctx context.Context, node string, s cluster.Service, lines int, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, c.joinTimeout/5)
	defer cancel()
	conn, err := c.open(ctx, cluster.Instance{Node: node, Tenant: s.Tenant}, payload.OpenStream{Ingress: &payload.Ingress{Service: s.ID, Lines: lines}})
	if err == nil {
		_, err = stream.Attend(ctx, conn, stream.Terminal{Output: w, Errors: io.Discard})
	}
	return err
}
