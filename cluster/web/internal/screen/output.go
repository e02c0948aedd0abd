package screen

import (
	"context"
	"time"

	"github.com/charmbracelet/x/ansi"
)

const (
	// maxBacklog is how much output may wait for the emulator before the program must wait.
	maxBacklog = 32 << 10
	// step is how many bytes are emulated at a time. Two bytes can redraw the whole screen.
	step = 256
	// A flood fills megabytes of socket buffers between the program and here, and emulating them
	// would hide the prompt for long. So after Ctrl-C only the newest output is kept, until none
	// has come for skipQuiet, or for skipTime if the program goes on.
	skipQuiet = 500 * time.Millisecond
	skipTime  = 30 * time.Second
	// skipPause leaves the tenant's budget to receiving while output is being dropped.
	skipPause = 20 * time.Millisecond
)

// display is the program's output.
type display struct {
	ctx context.Context
	*Terminal
}

func (d display) Write(p []byte) (int, error) {
	d.mu.Lock()
	if time.Since(d.receiving) > skipQuiet {
		d.skipUntil = time.Time{}
	}
	d.mu.Unlock()
	for {
		d.mu.Lock()
		skipping := time.Now().Before(d.skipUntil)
		if skipping || len(d.backlog) < maxBacklog {
			d.backlog = append(d.backlog, p...)
			if excess := len(d.backlog) - maxBacklog; skipping && excess > 0 {
				d.backlog = d.backlog[excess:]
				d.backlog[0] = ansi.CAN // ends a sequence that was cut
				d.dropped = true
			}
			d.printed.raise()
			pause := d.pay(time.Duration(len(p)) * receiveCost)
			d.receiving = time.Now().Add(pause)
			d.mu.Unlock()
			return len(p), sleep(d.ctx, pause)
		}
		room := d.drained.next()
		d.mu.Unlock()
		select {
		case <-room:
		case <-d.ctx.Done():
			return 0, context.Cause(d.ctx)
		}
	}
}

// emulate works off the backlog as fast as the tenant's budget allows, until the program has exited
// and the backlog is empty, or ctx ends.
func (t *Terminal) emulate(ctx context.Context, exited <-chan struct{}) {
	for last := false; ; {
		pause, more := t.step()
		if sleep(ctx, pause) != nil || more != nil && last {
			return
		}
		if more != nil {
			select {
			case <-more:
			case <-exited:
				last = true
			case <-ctx.Done():
			}
		}
	}
}

// step emulates some of the backlog. If none is left, more is closed when there is again.
func (t *Terminal) step() (pause time.Duration, more <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	began, n := time.Now(), min(step, len(t.backlog))
	if n > 0 {
		t.emulator.guarded(func() { t.emulator.write(t.backlog[:n]) })
		if answers := t.emulator.answers; len(answers) > 0 && len(t.unread) < maxUnread/16 {
			t.queue(answers)
		}
		t.emulator.answers = nil
		t.backlog = t.backlog[n:]
		t.redraw()
	}
	if len(t.backlog) < maxBacklog {
		t.drained.raise()
	}
	if len(t.backlog) == 0 {
		t.backlog, more = nil, t.printed.next()
	}
	pause = t.pay(max(time.Since(began), time.Duration(n)*sendCost))
	if t.dropped {
		t.dropped, pause = false, max(pause, skipPause)
	}
	return pause, more
}
