package task

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// A stream's input is the request, and its output is a sequence of messages, all in JSON. The node
// resends its progress as a heartbeat, so that the caller detects a hung node. The stream's error
// output carries the archive of [Files].
const (
	reportEvery = time.Second
	silence     = 2 * time.Minute
	maxRequest  = 8 << 20
	maxMessage  = 64 << 20
)

// Lease is how long a task continues after its caller hangs or is cut off. The caller renews it by
// sending empty lines after the request.
const Lease = 30 * time.Second

// renewals is the endless sequence of lease renewals that follows the request.
type renewals struct{ ended <-chan struct{} }

func (r renewals) Read(p []byte) (int, error) {
	select {
	case <-r.ended:
		return 0, io.EOF
	case <-time.After(Lease / 10):
		return copy(p, "\n"), nil
	}
}

// leased returns a context that ends when the input has been silent for [Lease].
func leased(ctx context.Context, input io.Reader) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	lease := time.AfterFunc(Lease, func() {
		cancel(fmt.Errorf("%w: the controller has been silent for %s", cluster.ErrUnavailable, Lease))
	})
	go func() { // until the stream ends
		for buffer := make([]byte, 64); ctx.Err() == nil; lease.Reset(Lease) {
			if _, err := input.Read(buffer); err != nil {
				return
			}
		}
	}()
	return ctx, func() { lease.Stop(); cancel(nil) }
}

type message struct {
	Progress cluster.CopyProgress `json:"progress,omitzero"`
	Result   *Result              `json:"result,omitempty"`
	Failed   bool                 `json:"failed,omitempty"` // the stream's error is the task's own
	Cause    cluster.Cause        `json:"cause,omitempty"`  // of that error
}

// Interrupted marks the error of a task whose outcome is unknown, so its caller must retry it. The
// result has the class ErrUnavailable.
func Interrupted(err error) error { return interrupted{err} }

// IsInterrupted reports whether [Interrupted] has marked an error.
func IsInterrupted(err error) bool { return errors.As(err, new(interrupted)) }

type interrupted struct{ error }

func (interrupted) Is(target error) bool { return target == cluster.ErrUnavailable }

// Call is the controller's end of a task. It closes the connection. report may be nil.
func Call(ctx context.Context, conn stream.Conn, request Request, report Report) (Result, error) {
	input, err := json.Marshal(request)
	if err != nil {
		conn.Close()
		return Result{}, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silence, func() {
		cancel(fmt.Errorf("%w: the node has not reported for %s", cluster.ErrTimeout, silence))
	})
	defer watchdog.Stop()
	var last message
	output := &lines{take: func(line []byte) error {
		watchdog.Reset(silence)
		var next message
		if err := json.Unmarshal(line, &next); err != nil {
			return fmt.Errorf("%w: the node's report: %w", cluster.ErrInvalid, err)
		}
		if report != nil && next.Result == nil && !next.Failed && next.Progress != last.Progress {
			report(next.Progress)
		}
		last = next
		return nil
	}}
	renewed := io.MultiReader(bytes.NewReader(input), renewals{ctx.Done()})
	archive := io.Discard
	if request.Files != nil && request.Files.Archive != nil {
		archive = unwatched{request.Files.Archive, watchdog}
	}
	_, err = stream.Attend(ctx, conn, stream.Terminal{Input: renewed, Output: output, Errors: archive})
	switch {
	case err != nil && ctx.Err() != nil:
		return Result{}, Interrupted(context.Cause(ctx))
	case err != nil && (last.Failed || errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrTooLarge)):
		return Result{}, cluster.WithCause(err, last.Cause)
	case err != nil:
		return Result{}, Interrupted(err)
	case last.Result == nil:
		return Result{}, Interrupted(errors.New("the node ended the task without a result"))
	}
	return *last.Result, nil
}

// unwatched suspends a watchdog during each write, because a slow reader is not a hung node.
type unwatched struct {
	io.Writer
	watchdog *time.Timer
}

func (u unwatched) Write(data []byte) (int, error) {
	u.watchdog.Stop()
	defer u.watchdog.Reset(silence)
	return u.Writer.Write(data)
}

// lines is a writer that passes on whole lines.
type lines struct {
	take    func([]byte) error
	pending []byte
}

func (l *lines) Write(data []byte) (int, error) {
	for piece := range bytes.Lines(data) {
		if l.pending = append(l.pending, piece...); len(l.pending) > maxMessage {
			return 0, fmt.Errorf("%w: the node's report has more than %d MiB", cluster.ErrTooLarge, maxMessage>>20)
		}
		if !bytes.HasSuffix(piece, []byte("\n")) {
			break
		}
		if err := l.take(l.pending); err != nil {
			return 0, err
		}
		l.pending = l.pending[:0]
	}
	return len(data), nil
}

// Serve is the node's end of a task.
func Serve(ctx context.Context, ends stream.Ends, run Func) error {
	var request Request
	if err := json.NewDecoder(io.LimitReader(ends.Input, maxRequest)).Decode(&request); err != nil {
		return fmt.Errorf("%w: the task's request: %w", cluster.ErrInvalid, err)
	}
	if request.Files != nil {
		// A read-only task needs no lease, and a slow client would delay the renewals.
		request.Files.Archive = ends.Errors
	} else {
		var release func()
		ctx, release = leased(ctx, ends.Input)
		defer release()
	}
	output := json.NewEncoder(ends.Output)
	var latest atomic.Pointer[cluster.CopyProgress]
	latest.Store(new(cluster.CopyProgress))
	done := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for tick := time.Tick(reportEvery); ; {
			select {
			case <-done:
				return
			case <-tick:
				if output.Encode(message{Progress: *latest.Load()}) != nil {
					return // the caller has disconnected, which cancels ctx
				}
			}
		}
	})
	result, err := run(ctx, request, func(p cluster.CopyProgress) { latest.Store(&p) })
	close(done)
	reporting.Wait()
	switch {
	case err != nil && (ctx.Err() != nil || IsInterrupted(err)):
		return Interrupted(err)
	case err != nil:
		_ = output.Encode(message{Failed: true, Cause: cluster.CauseOf(err)}) // if this fails, the caller repeats the task
		return err
	}
	return output.Encode(message{Result: &result})
}
