// Package election lets one of the controllers that share a store lead. Start reading at
// [Election.Run].
//
// A controller that does not lead writes a candidacy, which the leader removes. Whoever sees the
// same candidacy for four seconds takes over. A leader steps down when it has not made sure for
// three seconds that there is none. A lone controller only reads.
//
// # What is guaranteed
//
// Whatever clocks do, and however long a leader was frozen: once another has taken over, no
// transaction of the former [Term] is committed, and its [Term.Confirm] fails.
package election

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Times of an election, at a scale of 1.
const (
	interval     = 500 * time.Millisecond // between two looks at the store
	attemptLimit = time.Second            // for one; etcd would take 7 s to refuse it
	tenure       = 3 * time.Second        // of a leader, from the beginning of its last good look
	patience     = 4 * time.Second        // of a candidate
)

// Store is a store that others write to, too; *store.DB is one.
type Store interface {
	store.Store
	// Sync waits until all that anybody has committed is visible.
	Sync(ctx context.Context) error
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
}

func (e Election) eligible() bool { return e.Eligible == nil || e.Eligible() }

func (e Election) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(e.Scale, 1) * float64(d))
}

// Run calls lead for each term of this controller, with a context that ends with the term. It
// returns when ctx ends or lead fails.
func (e Election) Run(ctx context.Context, lead func(context.Context, *Term) error) error {
	for {
		row, since, won := e.campaign(ctx)
		if !won {
			return nil
		}
		e.Logger.Info("this controller leads", "term", row.Term)
		err := e.serve(ctx, row, since, lead)
		e.resign(ctx, row)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if e.eligible() {
			e.Logger.Warn("this controller is no longer the leader: it did not reach the store in time", "term", row.Term)
		} else {
			e.Logger.Warn("this controller has resigned: it is being demoted, or its scheduler does not answer", "term", row.Term)
		}
	}
}

// campaign returns this controller's row once it has won, and a time before that was written.
func (e Election) campaign(ctx context.Context) (row state.Office, since time.Time, won bool) {
	var candidacy, leader state.Office
	var seen time.Time // when the candidacy was first seen
	for ok := true; ok; ok = e.pause(ctx) {
		view := e.Store.Latest()
		if now := rowOf(view, state.Candidate); now != candidacy {
			candidacy, seen = now, time.Now()
		}
		if now := rowOf(view, state.Leader); now != leader && now.Holder != "" {
			leader = now
			e.Logger.Info("this controller is on standby", "leader", leader.Holder, "term", leader.Term)
		}
		if !e.eligible() {
			continue
		}
		var overdue string
		if since = time.Now(); since.Sub(seen) >= e.scaled(patience) {
			overdue = candidacy.Ticket
		}
		err := e.attempt(ctx, func(tx store.Tx) (err error) {
			row, err = e.stand(tx, overdue)
			return err
		})
		if err == nil && row.Key == state.Leader {
			return row, since, true
		}
	}
	return row, since, false
}

// stand takes the lead if nobody has it or the candidacy has the overdue ticket. Otherwise it sees
// to it that there is a candidacy. It returns the row that it wrote.
func (e Election) stand(tx store.Tx, overdue string) (state.Office, error) {
	leader, candidacy := rowOf(tx, state.Leader), rowOf(tx, state.Candidate)
	row := state.Office{Key: state.Candidate, Holder: e.Name, Ticket: rand.Text()}
	switch {
	case leader.Holder == "", overdue != "" && candidacy.Ticket == overdue:
		row.Key, row.Term = state.Leader, leader.Term+1
		return row, errors.Join(dismiss(tx), state.Offices.Put(tx, row))
	case candidacy.Ticket == "":
		return row, state.Offices.Put(tx, row)
	}
	return state.Office{}, nil
}

// serve runs lead, and keeps the lead meanwhile.
func (e Election) serve(ctx context.Context, row state.Office, since time.Time, lead func(context.Context, *Term) error) error {
	var keeper sync.WaitGroup
	defer keeper.Wait()
	ctx, end := context.WithCancel(ctx)
	defer end()
	term := &Term{Store: e.Store, election: e, row: row, end: end}
	keeper.Go(func() {
		expiry := time.AfterFunc(e.scaled(tenure)-time.Since(since), end)
		defer expiry.Stop()
		defer end()
		for e.pause(ctx) && e.eligible() {
			if begun := time.Now(); e.attempt(ctx, term.fenced(dismiss)) == nil {
				expiry.Reset(e.scaled(tenure) - time.Since(begun))
			}
		}
	})
	return lead(ctx, term)
}

// resign spares the next leader its wait, which is all that a failure costs.
func (e Election) resign(ctx context.Context, row state.Office) {
	_ = e.attempt(context.WithoutCancel(ctx), func(tx store.Tx) error {
		if rowOf(tx, state.Leader) != row {
			return nil
		}
		return state.Offices.Put(tx, state.Office{Key: state.Leader, Ticket: rand.Text(), Term: row.Term})
	})
}

// attempt runs a transaction on the newest rows. Without Sync, one that writes nothing would
// succeed on old ones.
func (e Election) attempt(ctx context.Context, fn func(store.Tx) error) error {
	limited, cancel := context.WithTimeout(ctx, e.scaled(attemptLimit))
	defer cancel()
	err := e.Store.Sync(limited)
	if err == nil {
		_, err = e.Store.Update(store.MakingRoom(limited), fn)
	}
	if err != nil && ctx.Err() == nil {
		e.Logger.Warn("cannot ask the store who leads; check etcd, or raise time_scale if it is slow", "error", err)
	}
	return err
}

// pause waits for the next look; false if ctx has ended.
func (e Election) pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-time.After(e.scaled(interval)):
	}
	return ctx.Err() == nil
}

// rowOf is a row, or zero.
func rowOf(r store.Reader, key string) state.Office {
	row, _ := state.Offices.Get(r, key)
	return row
}

// dismiss removes the candidacy, if there is one.
func dismiss(tx store.Tx) error {
	if !state.Offices.Has(tx, state.Candidate) {
		return nil
	}
	return state.Offices.Delete(tx, state.Candidate)
}
