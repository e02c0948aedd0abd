package fair

import (
	"maps"
	"sync"
	"time"
)

const (
	// activeFor is how long a tenant counts as active. It covers the start of an instance.
	activeFor = 2 * time.Second
	// longestRest bounds a rest, because work that ran in parallel is charged several times.
	longestRest = time.Second
)

// Throttle makes a tenant rest for as long as it has worked, while another tenant is active. Turns
// alone would let it use all the time in which the other's work is elsewhere, such as on a node,
// and that may need the same processors. A tenant who is alone never rests.
//
// The zero value is ready, and safe for concurrent use. It ignores the empty tenant.
type Throttle struct {
	mu             sync.Mutex
	last, previous activity             // of two different tenants
	rests          map[string]time.Time // their ends, by tenant
}

type activity struct {
	tenant string
	at     time.Time
}

// Note records that a tenant is active.
func (t *Throttle) Note(tenant string) {
	if tenant == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if tenant != t.last.tenant {
		t.previous = t.last
	}
	t.last = activity{tenant, time.Now()}
}

// Charge records that a tenant has worked since a time.
func (t *Throttle) Charge(tenant string, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	other, now := t.last, time.Now()
	if other.tenant == tenant {
		other = t.previous
	}
	if tenant == "" || now.Sub(other.at) > activeFor {
		return
	}
	if t.rests == nil {
		t.rests = map[string]time.Time{}
	}
	maps.DeleteFunc(t.rests, func(_ string, end time.Time) bool { return !end.After(now) })
	left := max(0, t.rests[tenant].Sub(now))
	t.rests[tenant] = now.Add(min(left+now.Sub(since), longestRest))
}

// Rest returns how long a tenant has yet to rest, or 0.
func (t *Throttle) Rest(tenant string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(0, time.Until(t.rests[tenant]))
}
