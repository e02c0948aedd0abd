package launcher

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// StreamDialer reaches the controller at which a stream begins; stream.Dialer implements it.
type StreamDialer interface {
	// Dial joins a stream at the controller's address, host:port. ctx bounds the dialling only.
	Dial(ctx context.Context, address, id, secret string) (stream.Conn, error)
}

const (
	streamDial = 10 * time.Second // before the time scale
	// of a node; far more than the controller allows one tenant
	maxStreams  = 1024
	maxForwards = 4096
)

// openStream joins a stream in its own goroutine.
func (l *Launcher) openStream(o payload.OpenStream) {
	if l.config.Streams == nil {
		l.logger.Warn("stream not joined: this launcher is configured without streams", "instance", bounded(o.Instance))
		return
	}
	l.group.Go(func() {
		if err := l.join(l.life, o); err != nil {
			l.logger.Info("stream ended with an error", "instance", bounded(o.Instance), "reason", err)
		}
	})
}

// join dials before it checks anything, so that the user sees every error.
func (l *Launcher) join(ctx context.Context, o payload.OpenStream) error {
	dialling, done := context.WithTimeout(ctx, l.config.scaled(streamDial))
	conn, err := l.config.Streams.Dial(dialling, o.Controller, o.Stream, o.Secret)
	done()
	if err != nil {
		return err
	}
	count, most, what := &l.streams, maxStreams, "logs, commands and copies"
	if o.Forward != nil {
		count, most, what = &l.forwards, maxForwards, "forwarded connections"
	}
	defer count.Add(-1)
	open := int(count.Add(1))
	return stream.Serve(ctx, conn, func(ctx context.Context, ends stream.Ends) (int, error) {
		if open > most && (o.Ingress == nil || o.Ingress.Service != "") { // tenants' streams must not lock the leader out
			return 0, fmt.Errorf("%w: the node has %d %s open, which is the limit; try again later", cluster.ErrUnavailable, most, what)
		}
		return l.stream(ctx, o, ends)
	})
}

// stream connects the stream to the instance's driver.
func (l *Launcher) stream(ctx context.Context, o payload.OpenStream, ends stream.Ends) (exitCode int, err error) {
	if o.Task {
		return 0, l.serveTask(ctx, ends)
	}
	if o.Ingress != nil {
		return 0, l.serveIngress(ctx, *o.Ingress, ends)
	}
	if o.Folder != nil {
		return 0, l.serveFolder(ctx, *o.Folder, ends)
	}
	if o.TimedLogs != nil {
		return 0, l.timedLogs(ctx, o.Instance, *o.TimedLogs, ends.Output)
	}
	d, err := l.driverOf(o.Instance)
	if err != nil {
		return 0, err
	}
	if o.Signal != nil || o.Exec != nil || o.ExecWith != nil || o.ExecDetached != nil {
		if err := l.checkStays(o.Instance); err != nil {
			return 0, err
		}
		l.awaitResume(ctx, o.Instance)
	}
	switch {
	case o.Logs != nil:
		logger, able := d.(driver.Logger)
		if !able {
			return 0, fmt.Errorf("%w: instances of kind %s keep no log", cluster.ErrInvalid, d.Kind())
		}
		lines := max(o.Logs.Lines, -1)
		if o.Logs.Whole {
			lines = driver.WholeLog
		}
		return 0, logger.Logs(ctx, o.Instance, lines, o.Logs.Follow, ends.Output)
	case o.Pull != nil:
		return 0, l.pull(ctx, o)
	case o.Tag != nil:
		return 0, resolveTag(ctx, d, *o.Tag, ends.Output)
	case o.Copy != nil:
		return 0, l.copyFiles(ctx, d, o.Instance, *o.Copy, ends)
	case o.Forward != nil:
		return 0, l.forward(ctx, d, o.Instance, *o.Forward, ends)
	case o.Signal != nil:
		signaller, able := d.(driver.Signaller)
		if !able {
			return 0, fmt.Errorf("%w: instances of kind %s receive no signals", cluster.ErrInvalid, d.Kind())
		}
		return 0, signaller.Signal(ctx, o.Instance, o.Signal.Number)
	case o.ExecDetached != nil && len(o.ExecDetached.Exec.Command) > 0 && d.Kind() == cluster.KindContainer:
		return execute(ctx, d, o.Instance, *o.ExecDetached, true, ends)
	case o.Exec != nil && len(o.Exec.Command) > 0:
		return execute(ctx, d, o.Instance, payload.ExecWith{Exec: *o.Exec}, false, ends)
	case o.ExecWith != nil && len(o.ExecWith.Exec.Command) > 0:
		return execute(ctx, d, o.Instance, *o.ExecWith, false, ends)
	case o.Attach != nil, o.ImageDigests:
		return 0, l.serveOneOff(ctx, d, o, ends)
	case o.Console != nil:
		consoler, able := d.(driver.Consoler)
		if !able {
			return 0, fmt.Errorf("%w: instances of kind %s have no console", cluster.ErrInvalid, d.Kind())
		}
		return 0, consoler.Console(ctx, o.Instance, driver.Seat{User: bounded(o.Console.User), Takeover: o.Console.Takeover, Input: ends.Input, Output: ends.Output})
	}
	return 0, fmt.Errorf("%w: this node's version does not support the requested stream; upgrade the node", cluster.ErrInvalid)
}

func (l *Launcher) driverOf(instance string) (driver.Driver, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.owners[instance]
	if o == nil {
		return nil, fmt.Errorf("%w: the node does not have instance %s; it may just have been deleted", cluster.ErrNotFound, bounded(instance))
	}
	d := l.drivers[o.reported.Kind]
	if d == nil {
		return nil, fmt.Errorf("%w: the node is still recovering instance %s; try again", cluster.ErrUnavailable, bounded(instance))
	}
	return d, nil
}

func execute(ctx context.Context, d driver.Driver, instance string, request payload.ExecWith, detach bool, ends stream.Ends) (int, error) {
	executor, able := d.(driver.Executor)
	if !able {
		return 0, fmt.Errorf("%w: instances of kind %s cannot execute commands", cluster.ErrInvalid, d.Kind())
	}
	e := request.Exec
	var in io.Reader // a typed nil would count as input
	if e.Input {
		in = ends.Input
	}
	return executor.Exec(ctx, instance, driver.Execution{
		Command:     e.Command,
		User:        request.User,
		Directory:   request.Directory,
		Environment: request.Environment,
		Detach:      detach,
		TTY:         e.TTY,
		Size:        cluster.TerminalSize{Width: e.Width, Height: e.Height},
		Resize:      ends.Sizes,
		Stdin:       in,
		Stdout:      ends.Output,
		Stderr:      ends.Errors,
	})
}
