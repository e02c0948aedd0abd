package instance

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/wait"
)

// timeoutKey is the context key of the user's --timeout.
type timeoutKey struct{}

// WithTimeout returns a context that ends after the time that the user allows for a command. That
// time replaces the default limits of boots and set-ups.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, timeoutKey{}, timeout), timeout)
}

// Limit returns how long a step may take whose default limit is given. Under [WithTimeout] it is so
// long that the user's deadline comes first.
func Limit(ctx context.Context, standard time.Duration) time.Duration {
	timeout, _ := ctx.Value(timeoutKey{}).(time.Duration)
	return max(standard, timeout)
}

func timedOut(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, ccloudvm.ErrTimeout)
}

// diagnosed is an error that explains why a deadline passed, so more time would not help.
type diagnosed struct{ error }

func (d diagnosed) Unwrap() error { return d.error }

// EndedBy returns the error of a phase that failed. If its context has ended, that is the reason,
// unless err knows better.
func EndedBy(ctx context.Context, err error, phase string) error {
	if ctx.Err() == nil || errors.Is(err, ccloudvm.ErrTimeout) || errors.As(err, new(diagnosed)) {
		return err
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, context.DeadlineExceeded) {
		return timeoutError("timed out in the phase %q; raise --timeout", phase)
	}
	return cause
}

// after reports a message unless stop is called within the delay. Until stop returns, the caller
// must report nothing else.
func (r Report) after(delay time.Duration, text string) (stop func()) {
	said := make(chan struct{})
	timer := time.AfterFunc(delay, func() {
		r.say(Message, "%s", text)
		close(said)
	})
	return func() {
		if !timer.Stop() {
			<-said
		}
	}
}

// pollEvery is the interval at which files that other processes write are read.
const pollEvery = 100 * time.Millisecond

// Tail reads the complete lines that are appended to a file, which may not exist yet.
type Tail struct {
	Path   string
	Offset int64
}

// maxTail bounds what one look reads.
const maxTail = 1 << 20

// Lines returns the new complete lines. A file that has become shorter is a new one.
func (t *Tail) Lines() [][]byte {
	f, err := os.Open(t.Path)
	if err != nil {
		return nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil
	}
	if info.Size() < t.Offset {
		t.Offset = 0
	}
	b := make([]byte, min(info.Size()-t.Offset, maxTail))
	n, _ := f.ReadAt(b, t.Offset)
	b = b[:n]
	end := bytes.LastIndexByte(b, '\n') + 1
	if end == 0 && n == maxTail { // a line without an end: not ours
		end = n
	}
	t.Offset += int64(end)
	return bytes.SplitAfter(b[:end], []byte("\n"))
}

// waitForLine tells whether a line of the file matches before ctx ends.
func waitForLine(ctx context.Context, path string, pattern *regexp.Regexp) bool {
	t := Tail{Path: path}
	for {
		for _, line := range t.Lines() {
			if pattern.Match(line) {
				return true
			}
		}
		if wait.Sleep(ctx, 4*pollEvery) != nil {
			return false
		}
	}
}

// Limits of a guest's work with hardware virtualisation; see [Run.Stretch].
const (
	bootLimit = 90 * time.Second // generous, because the host may be busy
	sshLimit  = 20 * time.Second // until a guest that has booted accepts a login
)

// Timers in a guest. They run in real time, so limits add them without stretching.
const (
	unitTimer   = 90 * time.Second  // systemd waits this long for a unit or a device
	onlineTimer = 120 * time.Second // systemd-networkd-wait-online delays cloud-init and sshd this long
)

// SetUpLimit bounds a workload's commands. It is not stretched, because downloads are no faster
// with KVM.
const SetUpLimit = 4 * time.Hour

// BootLimit returns how long the guest may take until cloud-init reports.
func (r Run) BootLimit() time.Duration { return r.Stretch(bootLimit) + onlineTimer }

// LoginLimit returns how long the guest may take to boot and to accept a login.
func (r Run) LoginLimit() time.Duration { return r.BootLimit() + r.Stretch(sshLimit) }

// StopLimit returns how long the guest may take to shut down. It allows for two units in a row that
// systemd has to kill.
func (r Run) StopLimit() time.Duration { return r.Stretch(stopLimit) + 2*unitTimer }
