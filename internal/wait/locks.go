package wait

import (
	"context"
	"sync"
)

// Locks are mutexes by name, whose waits a context can cancel. The zero value is ready.
type Locks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // each is closed on release
}

// Try takes a lock if it is free. Otherwise it returns a channel that is closed on release.
func (l *Locks) Try(name string) (unlock func(), released <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if released, busy := l.held[name]; busy {
		return nil, released
	}
	if l.held == nil {
		l.held = map[string]chan struct{}{}
	}
	done := make(chan struct{})
	l.held[name] = done
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, name)
		close(done)
	}, nil
}

// Lock waits for a lock. Its only error is that of ctx.
func (l *Locks) Lock(ctx context.Context, name string) (unlock func(), err error) {
	for {
		unlock, released := l.Try(name)
		if unlock != nil {
			return unlock, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
