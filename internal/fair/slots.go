package fair

import (
	"context"
	"math"
	"sync"
)

// Unlimited is a total or share of [Slots] that is never reached.
const Unlimited = math.MaxInt

// Slots is a semaphore that serves waiting tenants round robin. A tenant holds at most its share,
// so a share below the total keeps slots free for the others.
type Slots struct {
	mu      sync.Mutex
	free    int
	share   int
	held    map[string]int       // by tenant
	waiting Queue[chan struct{}] // each is closed when it is granted a slot
}

// NewSlots returns total slots, of which one tenant may hold share.
func NewSlots(total, share int) *Slots {
	return &Slots{free: total, share: share, held: map[string]int{}}
}

// SetShare changes the share. A tenant keeps the slots that it holds.
func (s *Slots) SetShare(share int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share = share
	s.grant()
}

// Acquire waits for a slot. Call release exactly once. The only error is the cause of ctx.
func (s *Slots) Acquire(ctx context.Context, tenant string) (release func(), err error) {
	granted := make(chan struct{})
	s.mu.Lock()
	s.waiting.Add(tenant, granted)
	s.grant()
	s.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
		if s.withdraw(granted) {
			return nil, context.Cause(ctx)
		}
	}
	return func() { s.release(tenant) }, nil
}

// withdraw removes a waiter. It reports false if that has been granted a slot meanwhile.
func (s *Slots) withdraw(granted chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.waiting.Len()
	s.waiting.Remove(granted)
	return s.waiting.Len() < before
}

func (s *Slots) release(tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	if s.held[tenant]--; s.held[tenant] == 0 {
		delete(s.held, tenant)
	}
	s.grant()
}

// grant hands out the free slots. s.mu is held.
func (s *Slots) grant() {
	for s.free > 0 {
		tenant, granted, ok := s.waiting.NextOf(func(tenant string) bool { return s.held[tenant] < s.share })
		if !ok {
			return
		}
		s.free--
		s.held[tenant]++
		close(granted)
	}
}
