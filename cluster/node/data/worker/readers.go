package worker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Each reader of a backup runs restic, which keeps the repository's index in memory.
const (
	maxReaders         = 16
	maxReadersOfTenant = 4
	// readerGrace is how long a tenant's only reader is safe from preemption.
	readerGrace = 10 * time.Minute
)

var errPreempted = fmt.Errorf("%w: the node reached its limit of %d file listings or downloads, and ended this one to serve another tenant; try again",
	cluster.ErrUnavailable, maxReaders)

// readers limits the number of concurrent task.Files requests. A slow client or S3 server can
// occupy a slot indefinitely. When all slots are taken, a tenant that has none therefore preempts
// the oldest reader of the tenant that has the most.
type readers struct {
	mu      sync.Mutex
	running []*reader // oldest first
}

type reader struct {
	tenant string
	began  time.Time
	cancel context.CancelCauseFunc
}

// admit reserves a slot until release is called. The context ends if the reader is preempted.
func (r *readers) admit(ctx context.Context, tenant string) (_ context.Context, release func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := map[string]int{}
	for _, other := range r.running {
		counts[other.tenant]++
	}
	if counts[tenant] >= maxReadersOfTenant {
		return nil, nil, fmt.Errorf("%w: the tenant has %d file listings or downloads running on the node, which is the limit; wait for one to end", cluster.ErrOverQuota, maxReadersOfTenant)
	}
	if len(r.running) >= maxReaders {
		victim := slices.MaxFunc(r.running, func(a, b *reader) int { return counts[a.tenant] - counts[b.tenant] })
		if counts[tenant] > 0 || counts[victim.tenant] == 1 && time.Since(victim.began) < readerGrace {
			return nil, nil, fmt.Errorf("%w: the node has %d file listings or downloads running, which is the limit; try again later", cluster.ErrUnavailable, maxReaders)
		}
		r.end(victim, errPreempted)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	admitted := &reader{tenant, time.Now(), cancel}
	r.running = append(r.running, admitted)
	return ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.end(admitted, nil)
	}, nil
}

// end cancels a reader, which kills its restic, and frees its slot. r.mu is held.
func (r *readers) end(one *reader, cause error) {
	one.cancel(cause)
	r.running = slices.DeleteFunc(r.running, func(other *reader) bool { return other == one })
}
