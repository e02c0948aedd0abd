package restic

import (
	"context"
	"sync/atomic"
	"time"
)

// OnWait replaces the wait for another node's lease, which is over at once if elapsed is true.
func (r *Runner) OnWait(called func(), elapsed bool) {
	r.sleep = func(ctx context.Context, d time.Duration) error {
		if called(); !elapsed && d > 0 {
			<-ctx.Done()
		}
		return context.Cause(ctx)
	}
}

// Hurry returns a function that makes the watchdog's clock run fast from then on.
func (r *Runner) Hurry(factor int) (start func()) {
	var since atomic.Pointer[time.Time]
	r.now = func() time.Time {
		if began := since.Load(); began != nil {
			return began.Add(time.Since(*began) * time.Duration(factor))
		}
		return time.Now()
	}
	return func() { since.CompareAndSwap(nil, new(time.Now())) }
}

// Minor returns the minor number of restic's version.
func (r *Runner) Minor(ctx context.Context) int64 {
	minor, _ := r.version(ctx)
	return minor
}
