package instance

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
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
		return ccloudvm.TimeoutError("timed out in the phase %q; raise --timeout", phase)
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

// briefly is the interval of polls that delay a command.
const briefly = 3 * time.Millisecond
