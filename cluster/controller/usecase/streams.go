package usecase

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/ssntp"
)

// MaxStreams is how many logs, commands and copies a tenant may have open at one time.
const MaxStreams = 64

// maxCommand is the most bytes of a command with its arguments, because it is part of a frame, and
// of the line of a request.
const maxCommand = 32 << 10

// ExecRequest is a command to be executed.
type ExecRequest struct {
	Command []string
	Input   bool // there may be input
	TTY     bool
	Size    cluster.TerminalSize

	User, Directory string   // if set, they replace the instance's
	Environment     []string // NAME=VALUE
}

// OpenExec has an instance's node execute a command. The caller joins the connection with the
// user's.
func (c *Controller) OpenExec(ctx context.Context, scope, ref string, request ExecRequest) (stream.Conn, error) {
	if err := request.validate(); err != nil {
		return nil, err
	}
	instance, err := c.target(ctx, scope, ref)
	if err == nil {
		err = c.needsActive(instance, "commands run only in an active one")
	}
	if err != nil {
		return nil, err
	}
	exec := payload.Exec{Command: request.Command, Input: request.Input, TTY: request.TTY, Width: request.Size.Width, Height: request.Size.Height}
	if request.User == "" && request.Directory == "" && len(request.Environment) == 0 {
		return c.open(ctx, instance, payload.OpenStream{Exec: &exec})
	}
	return c.open(ctx, instance, payload.OpenStream{ExecWith: &payload.ExecWith{
		Exec:        exec,
		User:        request.User,
		Directory:   request.Directory,
		Environment: request.Environment,
	}})
}

// OpenConsole connects the named user to the console of a virtual machine; takeover disconnects its
// current user. The caller joins the connection with the user's.
func (c *Controller) OpenConsole(ctx context.Context, scope, ref, user string, takeover bool) (stream.Conn, error) {
	instance, err := c.target(ctx, scope, ref)
	switch {
	case err != nil:
		return nil, err
	case instance.Kind != cluster.KindVM:
		return nil, fmt.Errorf("%w: instance %s is a %s, and only a virtual machine has a console; see what it prints with `ciao logs %[2]s --follow`, or execute a command in it with `ciao exec -it %[2]s -- sh`",
			cluster.ErrInvalid, instance.Name, instance.Kind)
	case instance.State == cluster.Missing:
		return nil, nodeMissing(instance)
	case instance.State != cluster.Active:
		return nil, fmt.Errorf("%w: instance %s is %s, and only an active one has a console; start it (`ciao start instance`), or see what it printed (`ciao logs`)",
			cluster.ErrConflict, instance.Name, instance.State)
	}
	return c.open(ctx, instance, payload.OpenStream{Console: &payload.Console{Takeover: takeover, User: user}})
}

func (r ExecRequest) validate() error {
	size := len(r.User) + len(r.Directory)
	for _, word := range slices.Concat(r.Command, r.Environment) {
		size += len(word) + 1
	}
	switch {
	case len(r.Command) == 0 || r.Command[0] == "":
		return fmt.Errorf("%w: specify a command to run", cluster.ErrInvalid)
	case size > maxCommand:
		return fmt.Errorf("%w: a command with its arguments and variables has at most %d bytes; pass the rest on standard input", cluster.ErrTooLarge, maxCommand)
	}
	// The overrides follow the rules of the workload keys that they replace.
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "any", User: r.User, Directory: r.Directory, Environment: map[string]string{}}
	for _, variable := range r.Environment {
		name, value, found := strings.Cut(variable, "=")
		if !found {
			return fmt.Errorf("%w: the variable %.64q has no value; write NAME=VALUE", cluster.ErrInvalid, name)
		}
		spec.Environment[name] = value
	}
	return spec.WithDefaults().Validate()
}

func (c *Controller) needsActive(i cluster.Instance, rule string) error {
	switch i.State {
	case cluster.Active:
		return nil
	case cluster.Missing:
		return nodeMissing(i)
	}
	if err := state.InstanceActivities(c.View(), i).Refuse(state.OpStream); err != nil {
		return err
	}
	return fmt.Errorf("%w: instance %s is %s, and %s; wait for it (`ciao wait instance`), or start it if it was stopped (`ciao start instance`)", cluster.ErrConflict, i.Name, i.State, rule)
}

func nodeMissing(i cluster.Instance) error {
	return fmt.Errorf("%w: instance %s is missing: its node is unreachable; `ciao list events` shows since when", cluster.ErrConflict, i.Name)
}

// open is offerTo for an instance that no other activity has reserved.
func (c *Controller) open(ctx context.Context, instance cluster.Instance, open payload.OpenStream) (stream.Conn, error) {
	if err := state.InstanceActivities(c.View(), instance).Refuse(state.OpStream); err != nil {
		return nil, err
	}
	return c.offerTo(ctx, instance, open)
}

// offerTo asks the instance's node to join a stream, and waits until it has.
func (c *Controller) offerTo(ctx context.Context, instance cluster.Instance, open payload.OpenStream) (stream.Conn, error) {
	if c.address == "" {
		return nil, fmt.Errorf("%w: nodes cannot reach this controller: an operator must set controller.address in the cluster file", cluster.ErrUnavailable)
	}
	o, err := c.streams.offer(instance.Node, allowanceOf(instance.Tenant, open))
	if err != nil {
		return nil, err
	}
	open.Stream, open.Secret, open.Controller, open.Instance = o.id, o.secret, c.address, instance.ID
	conn, err := c.await(ctx, o, open)
	if err != nil {
		c.streams.end(o)
		return nil, err
	}
	return joined{conn, sync.OnceFunc(func() { conn.Close(); c.streams.end(o) })}, nil
}

func (c *Controller) await(ctx context.Context, o *offer, open payload.OpenStream) (stream.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, c.joinTimeout,
		fmt.Errorf("%w: the instance's node did not answer within %s; `ciao list nodes` (operator) shows its state", cluster.ErrTimeout, c.joinTimeout))
	defer cancel()
	if err := c.command(ctx, ssntp.OpenStream, o.node, open); err != nil {
		return nil, fmt.Errorf("%w: the instance's node cannot be reached: %w; try again", cluster.ErrUnavailable, err)
	}
	select {
	case conn := <-o.joined:
		return conn, nil
	case err := <-o.failed:
		return nil, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// command sends one frame to a node.
func (c *Controller) command(ctx context.Context, operand ssntp.Operand, node string, body any) error {
	destination, err := ssntp.ParseID(node)
	if err != nil {
		return err
	}
	data, err := payload.Encode(body)
	if err != nil {
		return err
	}
	if c.link == nil {
		return errors.New("this controller is not connected to the scheduler")
	}
	err = c.link.Send(ctx, ssntp.Frame{Operand: operand, Destination: destination, Payload: data})
	c.meter.Sent(operand, err)
	return err
}

// JoinStream lets a node join a stream that was opened for it, and returns when the stream is over.
// accept makes the connection once the node is known to be the right one. Any other node is told
// that there is no such stream.
func (c *Controller) JoinStream(ctx context.Context, node, id, secret string, accept func() (stream.Conn, error)) error {
	o := c.streams.claim(node, id, secret)
	if o == nil {
		return state.NoSuch("stream", id)
	}
	conn, err := accept()
	if err != nil {
		o.fail(fmt.Errorf("%w: the instance's node did not connect: %w", cluster.ErrUnavailable, err))
		return err
	}
	defer conn.Close()
	select {
	case o.joined <- conn:
	case <-o.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-o.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
