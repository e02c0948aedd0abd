package ssntp

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// backoff is the wait before the next attempt. It is short after a connection that lasted, and
// grows with every failure.
type backoff struct {
	limits *Limits
	since  time.Time // of the last connection
	wait   time.Duration
}

func (b *backoff) connected() { b.since = time.Now() }

// next returns a random part of a time that doubles up to limit, so that thousands of clients that
// lost their connections together do not return together.
func (b *backoff) next(limit time.Duration) time.Duration {
	b.wait = min(max(2*b.wait, b.limits.RetryMin), limit)
	return time.Duration(rand.Int64N(int64(b.wait) + 1))
}

// pause waits after a connection has ended.
func (b *backoff) pause(ctx context.Context) {
	if time.Since(b.since) >= b.limits.RetryMax {
		b.wait = 0
	}
	wait.Sleep(ctx, b.next(b.limits.RetryMax))
}
