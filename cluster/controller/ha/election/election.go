// Package election lets one of the controllers that share a store lead. Start reading at
// [Election.Run].
//
// One row names the leader and its lease, which it renews twice a second. Another controller takes
// over when the lease has not been renewed for three seconds, and by then the leader has stepped
// down. Only a change of the leader writes to the store.
//
// # What is guaranteed
//
// Whatever clocks do, and however long a leader was frozen: once another has taken over, no
// transaction of the former [Term] is committed, and its [Term.Confirm] fails. This follows from
// the row alone; the lease only decides when to take over.
package election

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Times of an election, at a scale of 1.
const (
	interval  = 500 * time.Millisecond // between two renewals, and between two looks at the row
	tenure    = 3 * time.Second        // of a leader, from the beginning of its last good renewal
	deference = 2 * time.Second        // for which a vacancy is left to a fitter controller
	// callLimit bounds reads and writes, which take several syncs of disks that may be slow.
	callLimit = 5 * time.Second
	// leaseTTL is long, because etcd needs a write to let a lease expire. Its age is known at once.
	leaseTTL = time.Minute
)

// Store is a store that others write to, too; *store.DB is one.
type Store interface {
	store.Store
	store.Leases
}

// Election is one controller's part in the election.
type Election struct {
	Store  Store
	Name   string  // of this controller, for people; not empty
	Scale  float64 // multiplies all times; 0 is 1
	Logger *slog.Logger
	// Eligible reports whether this controller may lead; nil means always. An ineligible controller
	// does not campaign, and resigns if it is the leader.
	Eligible func() bool
	// Yields reports whether another controller would be a better leader; nil means never. Then a
	// leader resigns, and a standby takes over only if no other does. A leader should ask for more
	// evidence than a standby, because its resignation has a cost.
	Yields func(leading bool) bool
}

func (e Election) eligible() bool { return e.Eligible == nil || e.Eligible() }

func (e Election) yields(leading bool) bool { return e.Yields != nil && e.Yields(leading) }

func (e Election) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(e.Scale, 1) * float64(d))
}

// Run calls lead for each term of this controller, with a context that ends with the term. It
// returns when ctx ends or lead fails.
func (e Election) Run(ctx context.Context, lead func(context.Context, *Term) error) error {
	var last state.Office
	for resorts := 0; e.awaitVacancy(ctx, &last); {
		if resorts++; !e.yields(false) {
			resorts = 0
		}
		// A resignation that no other controller uses only interrupts it, so those become rare.
		patience := wait.Backoff(e.scaled(tenure*2), e.scaled(time.Hour), 3*max(resorts-1, 0))
		if err := e.serve(ctx, last, patience, lead); err != nil {
			return err
		}
		e.pause(ctx)
	}
	return nil
}

// awaitVacancy returns true when this controller should replace the leader's row, of which it keeps
// a copy in last. It returns false when ctx ends.
func (e Election) awaitVacancy(ctx context.Context, last *state.Office) bool {
	seen := time.Now() // when the row was first seen
	var ask time.Time  // when its lease may be overdue
	var vacant time.Time
	for ctx.Err() == nil {
		if row := rowOf(e.Store.Latest(), state.Leader); row != *last {
			*last, seen, ask, vacant = row, time.Now(), time.Time{}, time.Time{}
			if row.Holder != "" {
				e.Logger.Info("this controller is on standby", "leader", row.Holder, "term", row.Term)
			}
		}
		pause := e.scaled(interval)
		if !time.Now().Before(ask) && e.eligible() {
			left, err := e.timeLeft(ctx, *last, seen)
			switch {
			case err != nil:
				e.warn(ctx, err)
			case left > 0:
				// An age is rounded down to seconds, so look often during the last one.
				ask, vacant = time.Now().Add(max(left-time.Second, pause/4)), time.Time{}
				pause = min(pause, time.Until(ask))
			default:
				vacant = cmp.Or(vacant, time.Now())
				if !e.yields(false) || time.Since(vacant) >= e.scaled(deference) {
					return true
				}
			}
		}
		wait.Sleep(ctx, pause)
	}
	return false
}

// timeLeft returns how long the holder of a row may still lead without another renewal.
func (e Election) timeLeft(ctx context.Context, row state.Office, seen time.Time) (time.Duration, error) {
	if row.Holder == "" {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.scaled(tenure))
	defer cancel()
	age, err := e.age(ctx, row, seen)
	if err == nil && age >= e.scaled(tenure) {
		// A deposed leader of etcd sees no renewals, and may not know that it is deposed.
		if err = e.Store.Sync(ctx); err == nil {
			age, err = e.age(ctx, row, seen)
		}
	}
	return e.scaled(tenure) - age, err
}

// age returns the time since the holder's last sign of life. Without a lease, as after a restore or
// an upgrade, that is the row itself. A leader of an earlier release cannot still be running,
// because the store's schema has changed since.
func (e Election) age(ctx context.Context, row state.Office, seen time.Time) (time.Duration, error) {
	if row.Lease != 0 {
		if age, err := e.Store.Age(ctx, row.Lease); !errors.Is(err, store.ErrNotFound) {
			return age, err
		}
	}
	return time.Since(seen), nil
}

// serve tries to replace the vacant row, and then runs lead for one term. It returns lead's error.
func (e Election) serve(ctx context.Context, vacant state.Office, patience time.Duration, lead func(context.Context, *Term) error) error {
	limited, cancel := context.WithTimeout(ctx, e.scaled(callLimit))
	lease, err := e.Store.Grant(limited, e.scaled(leaseTTL))
	cancel()
	if err != nil {
		e.warn(ctx, err)
		return nil
	}
	row := state.Office{Key: state.Leader, Holder: e.Name, Ticket: rand.Text(), Term: vacant.Term + 1, Lease: lease}
	// The row may be committed even if the write fails.
	defer e.resign(ctx, row)
	term, during := e.begin(ctx, row)
	defer term.close()
	if err := e.attempt(during, replace(vacant, row)); err != nil {
		if !errors.Is(err, errDeposed) {
			e.warn(ctx, err)
		}
		return nil
	}
	e.Logger.Info("this controller leads", "term", row.Term)
	term.keepers.Go(func() { term.watchStore(during) })
	term.keepers.Go(func() { term.watchFitness(during, patience) })
	if err := lead(during, term); err != nil || ctx.Err() != nil {
		return err
	}
	e.Logger.Warn("this controller is no longer the leader", "term", row.Term, "reason", context.Cause(during))
	return nil
}

// resign spares the next leader its wait, which is all that a failure costs.
func (e Election) resign(ctx context.Context, row state.Office) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.scaled(2*interval))
	defer cancel()
	_, _ = e.Store.Update(store.MakingRoom(ctx), replace(row, state.Office{Key: state.Leader, Ticket: rand.Text(), Term: row.Term}))
}

// replace returns a transaction that changes the leader's row, unless another controller has.
func replace(old, next state.Office) func(store.Tx) error {
	return func(tx store.Tx) error {
		if rowOf(tx, state.Leader) != old {
			return errDeposed
		}
		if state.Offices.Has(tx, state.Candidate) {
			if err := state.Offices.Delete(tx, state.Candidate); err != nil {
				return err
			}
		}
		return state.Offices.Put(tx, next)
	}
}

// attempt runs a transaction on the newest rows. Without Sync, one that writes nothing would
// succeed on old ones.
func (e Election) attempt(ctx context.Context, fn func(store.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, e.scaled(callLimit))
	defer cancel()
	if err := e.Store.Sync(ctx); err != nil {
		return err
	}
	_, err := e.Store.Update(store.MakingRoom(ctx), fn)
	return err
}

// warn logs a failed call to the store, unless ctx has ended.
func (e Election) warn(ctx context.Context, err error) {
	if ctx.Err() == nil {
		e.Logger.Warn("cannot ask the store who leads; check etcd, or raise time_scale if it is slow", "error", err)
	}
}

// pause waits for the next look; false if ctx has ended.
func (e Election) pause(ctx context.Context) bool { return wait.Sleep(ctx, e.scaled(interval)) == nil }

// rowOf is a row, or zero.
func rowOf(r store.Reader, key string) state.Office {
	row, _ := state.Offices.Get(r, key)
	return row
}
