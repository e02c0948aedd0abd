package remote

import (
	"context"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// RunAttached connects the streams to a one-off container, and returns its exit code as an error.
func RunAttached(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams, log io.Writer) error {
	start := newStartProgress(log, streams.Err)
	run, err := c.Run(ctx, client.Run{Request: request, Starting: start.see, Attached: func(ctx context.Context, i api.Instance) error {
		start.End()
		notePorts(log, i)
		e := client.Execution{Output: streams.Out, Errors: streams.Err}
		if request.OneOff.Input {
			e.Input = streams.In
		}
		_, err := execute(ctx, e, request.OneOff.TTY, streams, func(ctx context.Context, e client.Execution) (int, error) { return 0, c.Attach(ctx, i.ID, e) })
		return err
	}})
	switch start.End(); {
	case ctx.Err() != nil:
		return terminal.Silent(ctx.Err())
	case err != nil:
		return err
	}
	return CommandError(run)
}

// RunDetached waits until a one-off container has started, and prints its name.
func RunDetached(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams, log io.Writer) error {
	start := newStartProgress(log, streams.Err)
	i, err := c.RunDetached(ctx, request, start.see)
	if start.End(); err == nil {
		notePorts(log, i)
		_, err = fmt.Fprintln(streams.Out, i.Name)
	}
	return err
}

// notePorts prints the published ports of a one-off container, which ps and port do not list.
func notePorts(log io.Writer, i api.Instance) {
	if len(i.Ports) > 0 {
		display.Note(log, "publishing "+nouns.PublishedPorts(i.Ports))
	}
}

// Run runs a command once, copies its log to standard output, and returns the finished run.
func Run(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams) (cluster.Run, error) {
	start := newStartProgress(streams.Err, streams.Err)
	defer start.End()
	return c.Run(ctx, client.Run{Request: request, Output: streams.Out, Starting: start.see})
}

// plainExit matches the reason of a run whose exit code says it all.
var plainExit = lazyregexp.New(`: exited with code \d+$`)

// CommandError returns an error with the exit code of a finished run, or with the reason why it has
// no exit code. It returns nil if the run succeeded.
func CommandError(run cluster.Run) error {
	err := exit.RunError("the command", run)
	if err != nil && plainExit.MatchString(run.Reason) {
		return terminal.Silent(err)
	}
	return err
}

// startProgress shows an instance's start on a terminal. Elsewhere it writes only why it waits.
type startProgress struct {
	*display.Progress
	out    io.Writer // of the line
	log    io.Writer
	reason string
}

func newStartProgress(out, log io.Writer) *startProgress {
	return &startProgress{Progress: display.NewProgress(out), out: out, log: log}
}

func (p *startProgress) see(i api.Instance) {
	starting := i.State == cluster.Pending || i.State == cluster.Scheduled || i.State == cluster.Starting
	switch {
	case !starting:
		p.End()
	case i.Reason != "" && i.Reason != p.reason:
		p.End()
		p.reason = i.Reason
		fmt.Fprintf(p.log, "ciao: %s is %s: %s\n", i.Name, i.State, terminal.Escape(i.Reason))
	case p.Visible():
		p.Draw("%s is %s", i.Name, i.State)
	}
}

// End clears the line once, because the command's output follows.
func (p *startProgress) End() {
	p.Progress.End()
	p.Progress = display.NewProgress(p.out)
}
