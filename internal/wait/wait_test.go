package wait

import (
	"testing"
	"time"
)

func TestBackoffDoublesWithoutOverflow(t *testing.T) {
	for retries, seconds := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 5: 32, 6: 60, 34: 60, 64: 60, 1 << 30: 60} {
		if got := Backoff(time.Second, time.Minute, retries); got != seconds*time.Second {
			t.Errorf("after %d retries: %v, want %ds", retries, got, seconds)
		}
	}
}
