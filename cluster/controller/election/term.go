package election

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

var errDeposed = fmt.Errorf("another controller has taken over: %w", store.ErrUnavailable)

// Term is the store as a leader has it: it takes transactions until another leader has taken over.
type Term struct {
	store.Store
	election Election
	row      state.Office
	end      context.CancelFunc
}

// Update implements store.Store. The transaction has one more operation.
func (t *Term) Update(ctx context.Context, fn func(store.Tx) error) (store.Revision, error) {
	return t.Store.Update(ctx, t.fenced(fn))
}

// fenced reads the leader's row first, so that the commit compares its revision.
func (t *Term) fenced(fn func(store.Tx) error) func(store.Tx) error {
	return func(tx store.Tx) error {
		if rowOf(tx, state.Leader) != t.row {
			t.end()
			return errDeposed
		}
		return fn(tx)
	}
}

// Confirm reports whether nobody had taken over when it was called. So what was decided before it
// was decided by the leader. It asks the store until that answers or ctx, the term's, ends.
func (t *Term) Confirm(ctx context.Context) bool {
	for t.election.attempt(ctx, t.fenced(func(store.Tx) error { return nil })) != nil {
		if !t.election.pause(ctx) {
			return false
		}
	}
	return true
}
