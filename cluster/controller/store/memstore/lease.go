package memstore

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var _ store.Leases = (*backend)(nil)

type lease struct {
	ttl     time.Duration
	renewed time.Time
}

func (b *backend) Grant(_ context.Context, ttl time.Duration) (store.Lease, error) {
	b.m.mu.Lock()
	defer b.m.mu.Unlock()
	b.m.leases = append(b.m.leases, lease{ttl, time.Now()})
	return store.Lease(len(b.m.leases)), nil
}

func (b *backend) Renew(_ context.Context, id store.Lease) error {
	b.m.mu.Lock()
	defer b.m.mu.Unlock()
	l, err := b.m.lease(id)
	if err == nil {
		l.renewed = time.Now()
	}
	return err
}

func (b *backend) Age(_ context.Context, id store.Lease) (time.Duration, error) {
	b.m.mu.Lock()
	defer b.m.mu.Unlock()
	l, err := b.m.lease(id)
	if err != nil {
		return 0, err
	}
	return time.Since(l.renewed).Truncate(time.Second), nil
}

// lease returns a lease that has not expired. The caller holds m.mu.
func (m *Memory) lease(id store.Lease) (*lease, error) {
	if id >= 1 && int(id) <= len(m.leases) {
		if l := &m.leases[id-1]; time.Since(l.renewed) <= l.ttl {
			return l, nil
		}
	}
	return nil, fmt.Errorf("lease %d: %w", id, store.ErrNotFound)
}
