package transfer

import (
	"sync"
	"time"
)

// quantum is the share of a second that one piece of a limited write takes. It is also the most
// unused time that a link can catch up on.
const quantum = time.Second / 20

// limiter paces the writes of a link. Its zero value has no limit.
type limiter struct {
	mu      sync.Mutex
	rate    int64         // bytes per second
	paid    time.Time     // when all bytes taken so far are paid for
	changed chan struct{} // closed when rate changes
}

// debt is the time until which a writer must wait, unless the limit changes.
type debt struct {
	until    time.Time
	forgiven <-chan struct{}
}

func (l *limiter) set(rate int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed != nil {
		close(l.changed)
	}
	l.rate, l.paid, l.changed = rate, time.Now(), make(chan struct{})
}

// take returns how many of the wanted bytes may be written now, and what that costs.
func (l *limiter) take(wanted int) (int, debt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate <= 0 {
		return wanted, debt{}
	}
	n := min(int64(wanted), max(1, l.rate/int64(time.Second/quantum)))
	if earliest := time.Now().Add(-quantum); l.paid.Before(earliest) {
		l.paid = earliest
	}
	l.paid = l.paid.Add(time.Duration(n * int64(time.Second) / l.rate))
	return int(n), debt{until: l.paid, forgiven: l.changed}
}

func (d debt) wait(cancel <-chan struct{}) {
	if left := time.Until(d.until); left > 0 {
		select {
		case <-time.After(left):
		case <-d.forgiven:
		case <-cancel:
		}
	}
}
