package election

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A renewal bypasses the leader's own copy of the store, so it succeeds even if the disk hangs. The
// leader therefore also reads the store, and steps down if that fails for long.
const (
	readInterval = 2 * time.Second
	readLimit    = 8 * time.Second
)

// The reasons why a term ends.
var (
	errDeposed    = fmt.Errorf("another controller has taken over: %w", store.ErrUnavailable)
	errLapsed     = errors.New("it could not renew its lease in time")
	errStale      = errors.New("it could not read the store in time")
	errIneligible = errors.New("it is being demoted, or its scheduler does not answer")
	errYielded    = errors.New("another controller has a better disk or better connections")
)

// Term is the store as a leader has it: it takes transactions until another leader has taken over.
type Term struct {
	store.Store
	election Election
	row      state.Office
	end      context.CancelCauseFunc
	keepers  sync.WaitGroup
}

// begin starts to renew the lease of a row, whose write may take longer than the tenure. It returns
// a context that ends with the term.
func (e Election) begin(ctx context.Context, row state.Office) (*Term, context.Context) {
	ctx, end := context.WithCancelCause(ctx)
	t := &Term{Store: e.Store, election: e, row: row, end: end}
	t.keepers.Go(func() { t.renew(ctx) })
	return t, ctx
}

func (t *Term) close() {
	t.end(nil)
	t.keepers.Wait()
}

// renew keeps the lease, and ends the term if it cannot. Renewals overlap, so that one which is
// slow, or was sent to a dead member of etcd, does not delay the next.
func (t *Term) renew(ctx context.Context) {
	e := t.election
	tenure := e.scaled(tenure)
	renewed, latest := make(chan time.Time), time.Now()
	send := func() {
		begun := time.Now()
		limited, cancel := context.WithTimeout(ctx, tenure)
		defer cancel()
		if e.Store.Renew(limited, t.row.Lease) == nil {
			select {
			case renewed <- begun:
			case <-ctx.Done():
			}
		}
	}
	tick, expiry := time.NewTicker(e.scaled(interval)), time.NewTimer(tenure)
	defer tick.Stop()
	for t.keepers.Go(send); ctx.Err() == nil; {
		select {
		case <-tick.C:
			t.keepers.Go(send)
		case begun := <-renewed:
			if begun.After(latest) {
				latest = begun
				expiry.Reset(tenure - time.Since(begun))
			}
		case <-expiry.C:
			t.end(errLapsed)
		case <-ctx.Done():
		}
	}
}

// watchStore ends the term when this controller's rows no longer follow the store.
func (t *Term) watchStore(ctx context.Context) {
	e := t.election
	for wait.Sleep(ctx, e.scaled(readInterval)) == nil {
		expiry := time.AfterFunc(e.scaled(readLimit), func() { t.end(errStale) })
		t.Confirm(ctx)
		expiry.Stop()
	}
}

// watchFitness ends the term when this controller should not lead. If it leads although it yields,
// no fitter controller has taken over. That one may only have been delayed, so it resigns again
// after some patience.
func (t *Term) watchFitness(ctx context.Context, patience time.Duration) {
	e, begun := t.election, time.Now()
	for lastResort := e.yields(false); e.pause(ctx); {
		lastResort = lastResort && e.yields(false) && time.Since(begun) < patience
		switch {
		case rowOf(t.Latest(), state.Leader) != t.row:
			t.end(errDeposed)
		case !e.eligible():
			t.end(errIneligible)
		case !lastResort && e.yields(true):
			t.end(errYielded)
		}
	}
}

// Update implements store.Store. The transaction has one more operation.
func (t *Term) Update(ctx context.Context, fn func(store.Tx) error) (store.Revision, error) {
	return t.Store.Update(ctx, t.fenced(fn))
}

// fenced reads the leader's row first, so that the commit compares its revision.
func (t *Term) fenced(fn func(store.Tx) error) func(store.Tx) error {
	return func(tx store.Tx) error {
		if rowOf(tx, state.Leader) != t.row {
			t.end(errDeposed)
			return errDeposed
		}
		return fn(tx)
	}
}

// Confirm reports whether nobody had taken over when it was called. So what was decided before it
// was decided by the leader. It asks the store until that answers or ctx, the term's, ends.
func (t *Term) Confirm(ctx context.Context) bool {
	for {
		err := t.election.attempt(ctx, t.fenced(func(store.Tx) error { return nil }))
		if err == nil {
			return true
		}
		if t.election.warn(ctx, err); !t.election.pause(ctx) {
			return false
		}
	}
}
