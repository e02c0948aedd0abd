package edge

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// The daemon sends a frame at least every heartbeat, so the client needs no deadline for each kind
// of request.
const (
	heartbeat  = 5 * time.Second
	maxSilence = time.Minute
)

// frame is one line of an answer on the socket. The last has Result or Error. An empty one is a
// heartbeat.
type frame struct {
	Progress *edgeapi.Progress `json:"progress,omitempty"`
	Output   []byte            `json:"output,omitempty"`
	Result   json.RawMessage   `json:"result,omitempty"`
	Error    *edgeapi.Problem  `json:"error,omitempty"`
}

type logsRequest struct {
	Name    string             `json:"name"`
	Options edgeapi.LogOptions `json:"options"`
}

// Client talks to the member's daemon on this machine. Its errors have the classes of package
// cluster.
type Client struct {
	dial func(context.Context) (net.Conn, error)
}

// NewClient returns a client of the daemon's Unix socket.
func NewClient(socket string) *Client {
	return &Client{dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
}

// Run starts containers, all or none, and returns when they run. If ctx ends first, the daemon
// deletes them again. progress may be nil.
func (c *Client) Run(ctx context.Context, r edgeapi.Run, progress func(edgeapi.Progress)) ([]edgeapi.Status, error) {
	return call[[]edgeapi.Status](ctx, c, "run", r, progress, nil)
}

// List returns the containers that this member asked for, sorted by name.
func (c *Client) List(ctx context.Context) ([]edgeapi.Status, error) {
	return call[[]edgeapi.Status](ctx, c, "list", none{}, nil, nil)
}

// Logs writes a container's output to out.
func (c *Client) Logs(ctx context.Context, name string, options edgeapi.LogOptions, out io.Writer) error {
	_, err := call[none](ctx, c, "logs", logsRequest{name, options}, nil, out)
	return err
}

// Stop deletes a container. cluster.ErrConflict means that it has data and is unchanged.
// cluster.ErrUnavailable means that its host does not answer, and that the daemon keeps asking.
func (c *Client) Stop(ctx context.Context, r edgeapi.StopRequest) error {
	_, err := call[none](ctx, c, "stop", r, nil, nil)
	return err
}

// Members returns this member, followed by those that it knows. A daemon that has just started
// answers after its first round of gossip.
func (c *Client) Members(ctx context.Context) ([]edgeapi.Member, error) {
	return call[[]edgeapi.Member](ctx, c, "members", membersRequest{}, nil, nil)
}

// ProbeMembers is like Members, but calls each member first. It takes seconds if one is silent.
func (c *Client) ProbeMembers(ctx context.Context) ([]edgeapi.Member, error) {
	return call[[]edgeapi.Member](ctx, c, "members", membersRequest{Probe: true}, nil, nil)
}

// Token returns a token with which machines can join at any member. A zero lifetime means 24 hours.
func (c *Client) Token(ctx context.Context, lifetime time.Duration) (string, error) {
	return call[string](ctx, c, "token", lifetime, nil, nil)
}

// Exit deletes this member's own and hosted containers, and tells the others that it leaves. It can
// be repeated after any failure. The caller then stops the daemon and removes its directory.
func (c *Client) Exit(ctx context.Context, r edgeapi.ExitRequest, progress func(edgeapi.Progress)) error {
	_, err := call[none](ctx, c, "exit", r, progress, nil)
	return err
}

type none struct{}

func call[T any](ctx context.Context, c *Client, operation string, request any, progress func(edgeapi.Progress), out io.Writer) (result T, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return result, err
	}
	conn, err := c.dial(ctx)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return result, edgeapi.Errorf(cluster.ErrPermission, "only root can control this member; use sudo")
	case err != nil:
		return result, daemonError(ctx, "is not running", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	answer, err := send(conn, operation, body)
	if err != nil {
		return result, daemonError(ctx, "does not answer", err)
	}
	for frames := json.NewDecoder(answer); ; {
		var f frame
		_ = conn.SetDeadline(time.Now().Add(maxSilence)) // Decode reports a closed connection
		if err := frames.Decode(&f); err != nil {
			return result, daemonError(ctx, "stopped before it answered", err)
		}
		switch {
		case f.Error != nil:
			return result, f.Error
		case f.Result != nil:
			return result, json.Unmarshal(f.Result, &result)
		case f.Progress != nil && progress != nil:
			progress(*f.Progress)
		case f.Output != nil && out != nil:
			if _, err := out.Write(f.Output); err != nil {
				return result, err
			}
		}
	}
}

func send(conn net.Conn, operation string, body []byte) (io.Reader, error) {
	request, err := http.NewRequest(http.MethodPost, "http://member/"+operation, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(maxSilence)) // Write reports a closed connection
	if err := request.Write(conn); err != nil {
		return nil, err
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s to %q", answer.Status, operation)
	}
	return answer.Body, nil
}

func daemonError(ctx context.Context, what string, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return edgeapi.Errorf(cluster.ErrUnavailable, "this member's daemon %s (%v); if this lasts, repair the member with `ciao edge create ADDRESS`", what, err)
}
