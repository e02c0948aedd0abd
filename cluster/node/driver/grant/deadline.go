package grant

import (
	"context"
	"errors"
	"sync"
	"time"
)

// answerLimit is how long a directory may take to answer. A sleeping disk needs up to 15 s.
const answerLimit = 15 * time.Second

var errSilent = errors.New("timed out")

// turns has a chan struct{} for each directory, which is full while a call accesses it.
var turns sync.Map

// bounded runs access, and stops waiting for it after answerLimit. It passes a late result to
// discard. A system call on a dead NFS server cannot be cancelled, so calls for one directory take
// turns, and block at most one thread.
func bounded[T any](ctx context.Context, directory string, access func() (T, error), discard func(T)) (none T, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, answerLimit, errSilent)
	defer cancel()
	stored, _ := turns.LoadOrStore(directory, make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result)
	go func() {
		defer func() { <-turn }()
		value, err := access()
		select {
		case done <- result{value, err}:
		case <-ctx.Done():
			discard(value)
		}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
