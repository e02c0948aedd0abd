package controller

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// Requests for at most this many instances never wait.
	unpacedCount = 16
	// timePerInstance admits 10,000 instances a second, far more than can start.
	timePerInstance = 100 * time.Microsecond
	// attemptTime is the cost of every request, admitted or not.
	attemptTime = 5 * time.Millisecond
)

// pace rate-limits requests for many instances. Their responses are large and each may need new
// CNCIs, so hundreds at once would leave no CPU for other users. A tenant has at most one request
// in the shared queue, so tenants take turns however many requests each sends.
type pace struct {
	tenants wait.Locks    // held from before the queue until the request is charged
	head    chan struct{} // held by the first request of the queue

	mu   sync.Mutex
	next time.Time // when that request may proceed
}

func newPace() *pace { return &pace{head: make(chan struct{}, 1)} }

// run calls admit when it is the turn of a tenant's request for count instances. Only admitted
// instances are charged, so the limiter cannot be a token bucket that is paid in advance.
func (p *pace) run(ctx context.Context, tenant string, count int, admit func() error) error {
	if count <= unpacedCount {
		return admit()
	}
	unlock, err := p.tenants.Lock(ctx, tenant)
	if err != nil {
		return state.Classify(err)
	}
	defer unlock()
	if err := p.queue(ctx); err != nil {
		return state.Classify(err)
	}
	if err := admit(); err != nil {
		return err
	}
	p.charge(time.Duration(count) * timePerInstance)
	return nil
}

// queue waits behind the earlier requests, and until their cost has elapsed.
func (p *pace) queue(ctx context.Context) error {
	select {
	case p.head <- struct{}{}:
		defer func() { <-p.head }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for left := p.remaining(); left > 0; left = p.remaining() {
		if wait.Sleep(ctx, left) != nil {
			return ctx.Err()
		}
	}
	p.charge(attemptTime)
	return nil
}

func (p *pace) remaining() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.next)
}

// charge postpones the next request.
func (p *pace) charge(cost time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = time.Now().Add(max(0, time.Until(p.next)) + cost)
}
