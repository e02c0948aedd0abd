package guestos

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// connection is an SSH client or a session with guestd.
type connection interface {
	comparable
	Wait() error
	Close() error
}

// lazy is a connection that is opened when it is needed, and again after it was lost.
type lazy[T connection] struct {
	mu      sync.Mutex
	value   T
	opening chan struct{}      // closed when the attempt in progress ends
	abort   context.CancelFunc // ends that attempt
	closed  bool
}

var errClosed = fmt.Errorf("%w: it was closed", guest.ErrLost)

// current returns the connection, if it is open.
func (l *lazy[T]) current() (value T, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.value != value
}

// get returns the connection. Only one caller at a time tries to open it.
func (l *lazy[T]) get(ctx context.Context, open func(context.Context) (T, error)) (none T, _ error) {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	for {
		l.mu.Lock()
		value, other, closed := l.value, l.opening, l.closed
		if value == none && other == nil && !closed {
			l.opening, l.abort = make(chan struct{}), abort
		}
		l.mu.Unlock()
		if closed {
			return none, errClosed
		}
		if value != none {
			return value, nil
		}
		if other == nil {
			break
		}
		select {
		case <-other:
		case <-ctx.Done():
			return none, context.Cause(ctx)
		}
	}
	value, err := open(ctx)
	if err == nil {
		err = l.set(value)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.opening)
	l.opening = nil
	return value, err
}

// set takes over an open connection.
func (l *lazy[T]) set(value T) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return errors.Join(errClosed, value.Close())
	}
	l.value = value
	go func() {
		value.Wait()
		l.drop(value)
	}()
	return nil
}

// drop closes a connection, so that the next get opens another.
func (l *lazy[T]) drop(value T) {
	var none T
	l.mu.Lock()
	if l.value == value {
		l.value = none
	}
	l.mu.Unlock()
	value.Close()
}

func (l *lazy[T]) close() {
	l.mu.Lock()
	if l.closed = true; l.opening != nil {
		l.abort()
	}
	l.mu.Unlock()
	if value, open := l.current(); open {
		l.drop(value)
	}
}
