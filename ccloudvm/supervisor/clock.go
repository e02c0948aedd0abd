package supervisor

import (
	"context"
	"time"
)

// A guest's clock stops while the guest is paused or its host sleeps, and does not follow when
// somebody sets the host's clock.

const (
	clockEvery  = 2 * time.Second // between readings of the host's clock
	clockJump   = time.Second     // what counts as a jump
	clockEffort = 2 * time.Minute // for a guest that does not answer
)

// moment is a reading of the host's wall clock and of its monotonic clock, which stops while the
// host sleeps.
type moment struct {
	wall  time.Time
	awake time.Duration
}

// clocks reads both clocks.
func clocks(since time.Time) moment {
	now := time.Now()
	return moment{now.Round(0), now.Sub(since)} // Round strips the monotonic reading
}

// jumped reports whether the wall clock diverged from the monotonic clock between two readings.
func jumped(before, now moment) bool {
	return (now.wall.Sub(before.wall) - (now.awake - before.awake)).Abs() >= clockJump
}

// keepTime sets the guest's clock whenever it may differ from the host's.
func (s *supervisor) keepTime(ctx context.Context) {
	tick := time.NewTicker(clockEvery)
	defer tick.Stop()
	began := time.Now()
	for before := clocks(began); ; before = clocks(began) {
		select {
		case <-ctx.Done():
			return
		case <-s.resumed:
		case <-tick.C:
			if !jumped(before, clocks(began)) {
				continue
			}
		}
		if err := s.setClock(ctx); err != nil && ctx.Err() == nil {
			s.log.Error("the guest's clock may be wrong", "err", err)
		}
	}
}

func (s *supervisor) setClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clockEffort)
	defer cancel()
	return s.guest.Load().SetClock(ctx)
}
