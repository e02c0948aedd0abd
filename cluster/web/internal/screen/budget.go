package screen

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	tenantShare = 0.2 // of one core, for all terminals and logs of a tenant
	totalShare  = 0.5 // of one core, divided among the busy tenants
	// A tenant saves up its share for this long, so that a screenful is drawn at full speed.
	burst = time.Second
	// Shorter pauses add up, because waking costs CPU time as well.
	minPause = 10 * time.Millisecond
	// One step never takes longer, unless the process was not running.
	maxCost = 200 * time.Millisecond

	// What a byte costs outside this package, where it cannot be measured: roughly, to decrypt it,
	// and to encode and send it.
	receiveCost = 4 * time.Nanosecond
	sendCost    = 20 * time.Nanosecond
)

// A Budget shares out CPU time among tenants. The zero value is ready to use.
type Budget struct {
	mu   sync.Mutex
	paid map[string]time.Time // when each tenant's share will have covered its work
}

// An account is charged for work, and returns how long to pause before the next.
type account func(cost time.Duration) (pause time.Duration)

func (b *Budget) account(tenant string) account {
	return func(cost time.Duration) time.Duration {
		b.mu.Lock()
		defer b.mu.Unlock()
		now := time.Now()
		busy := 1.0
		for other, paid := range b.paid {
			switch saved := now.Sub(paid); {
			case saved > burst:
				delete(b.paid, other)
			case saved < burst/2 && other != tenant:
				busy++
			}
		}
		paid, known := b.paid[tenant]
		if !known {
			paid = now.Add(-burst)
		}
		paid = paid.Add(time.Duration(float64(min(cost, maxCost)) / min(tenantShare, totalShare/busy)))
		if b.paid == nil {
			b.paid = map[string]time.Time{}
		}
		b.paid[tenant] = paid
		if pause := paid.Sub(now); pause >= minPause {
			return pause
		}
		return 0
	}
}

// sleep is wait.Sleep without a timer for the usual pause of zero.
func sleep(ctx context.Context, pause time.Duration) error {
	if pause <= 0 {
		return context.Cause(ctx)
	}
	return wait.Sleep(ctx, pause)
}
