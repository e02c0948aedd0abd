package screen

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// The bounds of a terminal's size. Other sizes are clamped.
const (
	minWidth, maxWidth   = 20, 300
	minHeight, maxHeight = 4, 100
)

// IdleTime is how long a terminal lives without a viewer.
const IdleTime = 10 * time.Minute

// ErrClosed is the error of a terminal that was ended by End, or for want of a viewer.
var ErrClosed = errors.New("the terminal was closed")

// A Program runs on a terminal until it exits or ctx ends.
type Program func(ctx context.Context, tty TTY) (exitCode int, err error)

// A TTY is a program's side of a terminal.
type TTY struct {
	Input  io.Reader
	Output io.Writer
	Size   cluster.TerminalSize
	Sizes  <-chan cluster.TerminalSize // later sizes
}

// Status tells whether a terminal's program runs, and otherwise how it ended.
type Status struct {
	Ended    bool
	ExitCode int
	Err      error
	Typed    bool // it has had input from a user
}

// A Terminal is a screen with the program that writes to it. Its methods may be called from many
// goroutines.
type Terminal struct {
	ID      string // tells it from earlier and later terminals of the same Key
	Command string // as given to Open

	pay    account
	cancel context.CancelCauseFunc
	sizes  chan cluster.TerminalSize
	done   chan struct{}
	idle   *time.Timer

	mu       sync.Mutex
	emulator *emulator // nil after the end
	history  *history
	rows     []string // the rendered screen; nil if it has changed since
	status   Status
	viewers  int
	changed  signal

	backlog          []byte
	receiving        time.Time // since when the program may write again
	skipUntil        time.Time
	dropped          bool // output was skipped since the last step
	printed, drained signal

	unread  []byte
	writers []writer // the least recent first
	typed   signal
}

func clamp(size cluster.TerminalSize) cluster.TerminalSize {
	return cluster.TerminalSize{
		Width:  min(max(size.Width, minWidth), maxWidth),
		Height: min(max(size.Height, minHeight), maxHeight),
	}
}

// run runs the program, and then keeps only the last picture of the screen.
func (t *Terminal) run(ctx context.Context, program Program, size cluster.TerminalSize) {
	defer t.cancel(nil)
	exited := make(chan struct{})
	var emulating sync.WaitGroup
	emulating.Go(func() { t.emulate(ctx, exited) })
	code, err := program(ctx, TTY{keyboard{ctx, t}, display{ctx, t}, size, t.sizes})
	close(exited)
	emulating.Wait()
	if ctx.Err() != nil {
		code, err = 0, context.Cause(ctx)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.status = Status{Ended: true, ExitCode: code, Err: err, Typed: t.status.Typed}
	history := t.emulator.history
	t.history, t.rows = &history, t.emulator.render(false)
	for len(t.rows) > 0 && t.rows[len(t.rows)-1] == "" {
		t.rows = t.rows[:len(t.rows)-1]
	}
	t.emulator, t.backlog, t.unread = nil, nil, nil
	t.changed.raise()
	close(t.done)
}

// ended does not wait for t.mu, which hostile output can hold for long.
func (t *Terminal) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// redraw needs t.mu.
func (t *Terminal) redraw() {
	t.rows = nil
	t.changed.raise()
}

// Status returns the terminal's present status.
func (t *Terminal) Status() Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.status
}

// End hangs up, and waits until the program has returned.
func (t *Terminal) End() {
	t.cancel(ErrClosed)
	<-t.done
}

// Resize changes the size of the screen, and tells the program.
func (t *Terminal) Resize(ctx context.Context, size cluster.TerminalSize) error {
	return sleep(ctx, t.pay(t.resize(clamp(size))))
}

func (t *Terminal) resize(size cluster.TerminalSize) (cost time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.emulator == nil || t.emulator.size() == size {
		return 0
	}
	began := time.Now()
	t.emulator.guarded(func() { t.emulator.resize(size) })
	select {
	case <-t.sizes: // only the latest counts
	default:
	}
	t.sizes <- size
	t.redraw()
	return time.Since(began)
}

// Snapshot returns the scrollback and the screen.
func (t *Terminal) Snapshot() Frame {
	frame, _, _ := t.frame(new(viewer))
	return frame
}

// Watch sends the scrollback and the screen, and then their changes. It returns nil after the last
// frame of a terminal that has ended.
func (t *Terminal) Watch(ctx context.Context, send func(Frame) error) error {
	t.addViewers(1)
	defer t.addViewers(-1)
	return watch(ctx, t, t.pay, send)
}

func (t *Terminal) addViewers(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.viewers += n; t.viewers == 0 {
		t.idle.Reset(IdleTime)
	} else {
		t.idle.Stop()
	}
}

func (t *Terminal) frame(v *viewer) (frame Frame, changed bool, more <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.emulator != nil {
		more = t.changed.next()
		if t.rows == nil {
			t.rows = t.emulator.render(true)
		}
	}
	frame, changed = v.next(t.history, t.rows)
	return frame, changed, more
}
