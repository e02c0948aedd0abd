// Package wait has a sleep and locks that a context can interrupt, and exponential backoff.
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

// Backoff returns the pause before a retry: first, doubled for each earlier retry, but at most
// longest.
func Backoff(first, longest time.Duration, retries int) time.Duration {
	if retries = max(retries, 0); first > longest>>retries {
		return longest
	}
	return first << retries
}
