package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Logs is how a log is to be read.
type Logs struct {
	Tail   int  // only the last so many lines; negative is all
	Follow bool // go on until the instance ends, or ctx does
	// only from the first line that was printed at this time or later; applied after Tail
	Since      time.Time
	Timestamps bool // begin each line with its time, in the layout stream.Timestamp
	// fail at the end with cluster.ErrTooLarge if the node may have dropped some output
	Whole bool
}

// Logs writes what an instance printed to out. It has no deadline but that of ctx. With several
// controllers, a followed log continues at another one, unless Whole is set.
func (c *Client) Logs(ctx context.Context, ref string, logs Logs, out io.Writer) error {
	if logs.Follow && !logs.Whole && len(c.Addresses()) > 1 {
		return c.followResuming(ctx, ref, logs, out)
	}
	return c.readLog(ctx, ref, logs, out)
}

// LogFilter selects logs by names, which may be those of deleted resources. Empty fields match all.
// Instance may also be an id.
type LogFilter struct{ Project, Service, Job, Instance string }

// ListLogs lists the logs of instances, including the kept ones of those that were replaced, moved
// or deleted. Read them with a [LogCursor].
func (c *Client) ListLogs(ctx context.Context, f LogFilter) ([]api.Log, error) {
	logs, err := all[api.Log](ctx, c, "logs", values("project", f.Project, "service", f.Service, "job", f.Job, "instance", f.Instance))
	if noSuchRoute(err) {
		return nil, c.tooOld("lists of logs")
	}
	return logs, err
}

func (c *Client) readLog(ctx context.Context, ref string, logs Logs, out io.Writer) error {
	return c.copyLog(ctx, "instances/"+url.PathEscape(ref)+"/logs", logs, out)
}

// copyLog copies one response.
func (c *Client) copyLog(ctx context.Context, path string, logs Logs, out io.Writer) error {
	query := values("tail", strconv.Itoa(logs.Tail), "follow", strconv.FormatBool(logs.Follow), "trailer", "true")
	if logs.Whole {
		query.Set("whole", "true")
	}
	if logs.Timestamps {
		query.Set("timestamps", "true")
	}
	if !logs.Since.IsZero() {
		query.Set("since", logs.Since.UTC().Format(time.RFC3339Nano))
	}
	response, err := c.send(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if (logs.Timestamps || !logs.Since.IsZero()) && response.Header.Get(stream.TimedHeader) == "" {
		return c.tooOld("the times of log lines")
	}
	into := &sink{Writer: out}
	_, err = io.Copy(into, response.Body)
	switch {
	case into.err != nil:
		return into.err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && into.longest >= stream.Patience:
		return c.broken(stream.ErrUnread, "read the log again with `ciao logs`")
	case err != nil:
		return failed(cluster.ErrUnavailable, "the log broke off, because its node or the controller at %s went away; read it again", c.Address())
	}
	if text := response.Trailer.Get(api.ProblemTrailer); text != "" {
		problem := &api.Problem{}
		if err := json.Unmarshal([]byte(text), problem); err != nil {
			return c.unusable(err)
		}
		return problem
	}
	return nil
}

// Execution is a command to be executed in an instance, with its ends.
type Execution struct {
	Command []string
	TTY     bool                        // on a terminal, whose output is all Output
	Size    cluster.TerminalSize        // of the terminal at the beginning
	Sizes   <-chan cluster.TerminalSize // later sizes; may be nil
	// nil is none; otherwise it may be read once more after Exec has returned
	Input  io.Reader
	Output io.Writer
	Errors io.Writer

	// User and Directory, if set, replace the instance's. Only containers accept a User. A
	// controller or node that is too old for these three fields refuses the command.
	User, Directory string
	Environment     []string // NAME=VALUE; added to the instance's
}

// maxQuery keeps a request within what a controller reads of its head (64 KiB), in bytes: a command
// grows by its escapes.
const maxQuery = 60 << 10

// missingCommand matches how older controllers refuse an empty command.
var missingCommand = lazyregexp.New(`specify a command|say which command`)

// Exec executes a command in an active instance and returns its exit code when it has ended. It has
// no deadline but that of ctx; whether the command goes on when ctx ends is the affair of what
// carries the instance.
func (c *Client) Exec(ctx context.Context, ref string, e Execution) (exitCode int, err error) {
	query := url.Values{"command": e.Command, "input": {strconv.FormatBool(e.Input != nil)}, "tty": {strconv.FormatBool(e.TTY)},
		"width": {strconv.Itoa(e.Size.Width)}, "height": {strconv.Itoa(e.Size.Height)}}
	overrides := e.User != "" || e.Directory != "" || len(e.Environment) > 0
	if overrides { // an older controller ignores unknown parameters, and so finds no command
		query["argv"], query["user"], query["directory"], query["env"] = e.Command, []string{e.User}, []string{e.Directory}, e.Environment
		query.Del("command")
	}
	if len(query.Encode()) > maxQuery {
		return 0, failed(cluster.ErrTooLarge, "the command is too long: pass its data on standard input")
	}
	conn, err := c.dial(ctx, "instances/"+url.PathEscape(ref)+"/exec", query)
	if overrides && len(e.Command) > 0 && e.Command[0] != "" && errors.Is(err, cluster.ErrInvalid) && missingCommand.MatchString(err.Error()) {
		return 0, c.tooOld("a command's user, directory or environment")
	}
	if err != nil {
		return 0, err
	}
	exitCode, err = stream.Attend(ctx, conn, stream.Terminal{Input: e.Input, Output: e.Output, Errors: e.Errors, Sizes: e.Sizes})
	return exitCode, c.broken(err, "the command may still be running in the instance")
}

// dial asks for a stream.
func (c *Client) dial(ctx context.Context, path string, query url.Values) (stream.Conn, error) {
	request, err := c.request(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return nil, err
	}
	conn, answer, err := stream.Dial(ctx, c.http, request.URL.String(), request.Header)
	switch {
	case answer != nil:
		return nil, c.refused(ctx, answer)
	case err != nil:
		return nil, c.unreachable(ctx, err)
	}
	return conn, nil
}

// Console is a place at the console of a virtual machine.
type Console struct {
	Takeover bool   // end who has the console, instead of being refused
	Joined   func() // called once the node is there; nil is nothing
	// may be read once more after Console has returned; its end does not end the stream, another
	// error of it does
	Input  io.Reader
	Output io.Writer
}

// Console joins the serial console of an active virtual machine, and returns when that has ended.
// The error of reading the input is returned as it is. It has no deadline but that of ctx.
func (c *Client) Console(ctx context.Context, ref string, console Console) error {
	conn, err := c.dial(ctx, "instances/"+url.PathEscape(ref)+"/console", values("takeover", strconv.FormatBool(console.Takeover)))
	if err != nil {
		return err
	}
	if console.Joined != nil {
		console.Joined()
	}
	_, err = stream.Attend(ctx, conn, stream.Terminal{Input: console.Input, Output: console.Output, Errors: console.Output})
	return c.broken(err, "the VM is still running; reconnect with `ciao console`")
}

// broken says why a stream ended early, and what that means for what it was about.
func (c *Client) broken(err error, means string) error {
	switch {
	case errors.Is(err, stream.ErrUnread):
		return failed(cluster.ErrUnavailable, "the output was not read for %s, so the controller at %s ended the stream; %s",
			stream.Patience, c.Address(), means)
	case errors.Is(err, stream.ErrLeft):
		return failed(cluster.ErrUnavailable, "the connection to the controller at %s broke; %s", c.Address(), means)
	}
	return err
}

// sink tells an error of writing from one of reading, and knows how long the longest write took.
type sink struct {
	io.Writer
	err     error
	longest time.Duration
}

func (s *sink) Write(data []byte) (n int, err error) {
	began := time.Now()
	n, s.err = s.Writer.Write(data)
	s.longest = max(s.longest, time.Since(began))
	return n, s.err
}
