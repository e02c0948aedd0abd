// Package wait has a sleep and locks that a context can interrupt.
package wait

import (
	"context"
	"time"
)

// Sleep pauses for d and returns nil. If the context ends first, it returns the context's error.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
