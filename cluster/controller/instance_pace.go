package controller

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// Requests for at most this many instances never wait.
	unpacedCount = 16
	// timePerInstance admits 10,000 instances a second, far more than can start.
	timePerInstance = 100 * time.Microsecond
	// attemptTime is what a request costs the next one before it is known to be admitted.
	attemptTime = 5 * time.Millisecond
)

// pace spaces out requests for many instances. Their answers are large and each may need new CNCIs,
// so hundreds at once would leave no processor for other users. Only admitted instances count, so a
// tenant cannot delay others with requests beyond its quota.
type pace struct {
	turn chan struct{} // held by the first of the waiting requests

	mu   sync.Mutex
	next time.Time
}

func newPace() *pace { return &pace{turn: make(chan struct{}, 1)} }

// await waits for the turn of a request for count instances.
func (p *pace) await(ctx context.Context, count int) error {
	if count <= unpacedCount {
		return nil
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for left := p.delay(0); left > 0; left = p.delay(0) {
		if wait.Sleep(ctx, left) != nil {
			return ctx.Err()
		}
	}
	p.delay(attemptTime)
	return nil
}

// charge counts the instances of an admitted request.
func (p *pace) charge(count int) {
	if count > unpacedCount {
		p.delay(time.Duration(count) * timePerInstance)
	}
}

// delay postpones the next turn, and returns the time until then.
func (p *pace) delay(by time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	left := max(0, p.next.Sub(now)) + by
	p.next = now.Add(left)
	return left
}
