package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

func isConflict(err error) bool { return errors.Is(err, ErrConflict) }

// Update implements Store.
func (db *DB) Update(ctx context.Context, fn func(Tx) error) (Revision, error) {
	if err := db.usable(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := db.bound(ctx)
	defer cancel()
	var turn turn
	defer db.endTurn(&turn)
	for lost := 0; lost < maxAttempts; {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		tx := newTransaction(db)
		err := fn(tx)
		tx.over = true
		if err != nil {
			return 0, err
		}
		c := tx.commit()
		if len(c.Writes) == 0 {
			return tx.Revision(), nil
		}
		if err := checkCommit(c); err != nil {
			return 0, err
		}
		flight, wait := db.admit(tx, &turn)
		if flight == nil {
			if err := turn.wait(ctx, &db.inflight, wait); err != nil {
				return 0, err
			}
			continue
		}
		revision, err := db.commit(ctx, tx, c)
		db.land(flight)
		if !isConflict(err) {
			return revision, err
		}
		lost++
		db.backOff(ctx, lost)
	}
	return 0, fmt.Errorf("the transaction lost %d races for the same rows; try again later: %w", maxAttempts, ErrConflict)
}

// commit sends the transaction and waits until the outcome is visible here: its own writes, or
// after a lost race the winner's.
func (db *DB) commit(ctx context.Context, tx *transaction, c RawTx) (Revision, error) {
	revision, err := db.backend.Commit(ctx, fenced(db.backend, c, Revision(db.fence.Load())))
	switch {
	case err == nil:
		db.committed(revision, tx.writes)
		if err := db.await(ctx, revision); err != nil {
			return revision, OutcomeUnknown(err)
		}
		return revision, nil
	case isConflict(err):
		return 0, errors.Join(err, db.awaitAll(ctx, revision))
	case ctx.Err() != nil:
		return 0, OutcomeUnknown(context.Cause(ctx))
	default:
		return 0, fmt.Errorf("commit: %w", err)
	}
}

// backOff delays processes that keep losing to each other by random times.
func (db *DB) backOff(ctx context.Context, lost int) {
	if lost > 2 {
		wait.Sleep(ctx, jitter(wait.Backoff(time.Millisecond, 50*time.Millisecond, lost-2)))
	}
}
