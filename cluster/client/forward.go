package client

import (
	"context"
	"io"
	"net/url"
	"strconv"

	"github.com/ciaocloud/ciao/cluster/stream"
)

// ForwardToInstance joins conn with a new TCP connection to a port of an active instance, and
// closes conn when both directions have ended. After an error conn is reset.
func (c *Client) ForwardToInstance(ctx context.Context, ref string, port uint16, conn stream.Duplex) error {
	return c.forward(ctx, "instances/"+url.PathEscape(ref), port, conn)
}

// ForwardToService is ForwardToInstance for a ready instance of a service.
func (c *Client) ForwardToService(ctx context.Context, ref string, port uint16, conn stream.Duplex) error {
	return c.forward(ctx, servicePath(ref), port, conn)
}

func (c *Client) forward(ctx context.Context, target string, port uint16, local stream.Duplex) (err error) {
	defer func() {
		if err != nil {
			stream.Abort(local)
		}
		local.Close()
	}()
	defer context.AfterFunc(ctx, func() { stream.Abort(local) })() // ends a blocked write
	dialling, done := context.WithTimeout(ctx, defaultTimeout)
	defer done()
	conn, err := c.dial(dialling, target+"/forward", values("port", strconv.Itoa(int(port))))
	if noSuchRoute(err) {
		return c.tooOld("port forwarding")
	}
	if err != nil {
		return err
	}
	_, err = stream.Attend(ctx, conn, stream.Terminal{Input: local, Output: local, Errors: io.Discard, CloseOutput: func() error {
		_ = local.CloseWrite() // its peer may have closed it
		return nil
	}})
	return c.broken(err, "connect again")
}
