package store

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Lease identifies a timer that one process renews to show others that it is alive. Renewing and
// reading it write nothing to disk. No row depends on it, and backups do not include it.
type Lease int64

// Leases is a backend that has leases. An unknown or expired lease is ErrNotFound.
type Leases interface {
	// Grant creates a lease that expires if it is not renewed for at least ttl.
	Grant(ctx context.Context, ttl time.Duration) (Lease, error)
	// Renew restarts the lease's timer.
	Renew(ctx context.Context, lease Lease) error
	// Age returns the whole seconds since the last renewal. It may be less than that: etcd restarts
	// all timers, with a delay of one election timeout, when its own leader changes.
	Age(ctx context.Context, lease Lease) (time.Duration, error)
}

var _ Leases = (*DB)(nil)

func (db *DB) leases(ctx context.Context) (Leases, error) {
	leases, ok := db.backend.(Leases)
	if !ok {
		return nil, fmt.Errorf("the store has no leases: %w", errors.ErrUnsupported)
	}
	return leases, db.usable(ctx)
}

// Grant implements Leases.
func (db *DB) Grant(ctx context.Context, ttl time.Duration) (Lease, error) {
	leases, err := db.leases(ctx)
	if err != nil {
		return 0, err
	}
	return leases.Grant(ctx, ttl)
}

// Renew implements Leases.
func (db *DB) Renew(ctx context.Context, lease Lease) error {
	leases, err := db.leases(ctx)
	if err != nil {
		return err
	}
	return leases.Renew(ctx, lease)
}

// Age implements Leases.
func (db *DB) Age(ctx context.Context, lease Lease) (time.Duration, error) {
	leases, err := db.leases(ctx)
	if err != nil {
		return 0, err
	}
	return leases.Age(ctx, lease)
}
