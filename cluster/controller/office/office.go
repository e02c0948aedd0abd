// Package office lets one of the controllers that share a store lead. Start reading at
// [Office.Run].
//
// A controller that does not lead writes a candidacy, which the leader removes. Whoever sees the
// same candidacy for four seconds takes over. A leader steps down when it has not made sure for
// three seconds that there is none. A lone controller only reads.
//
// # What is guaranteed
//
// Whatever clocks do, and however long a leader was frozen: once another has taken over, no
// transaction of the former [Term] is committed, and its [Term.Confirm] fails.
package office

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

// Office is one controller's part in the election.
type Office struct {
	Store  Store
	Name   string  // of this controller, for people; not empty
	Scale  float64 // multiplies all times; 0 is 1
	Logger *slog.Logger
}

func (o Office) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(o.Scale, 1) * float64(d))
}

// Run calls lead for each term of this controller, with a context that ends with the term. It
// returns when ctx ends or lead fails.
func (o Office) Run(ctx context.Context, lead func(context.Context, *Term) error) error {
	for {
		row, since, won := o.campaign(ctx)
		if !won {
			return nil
		}
		o.Logger.Info("this controller leads", "term", row.Term)
		err := o.serve(ctx, row, since, lead)
		o.resign(ctx, row)
		if err != nil || ctx.Err() != nil {
			return err
		}
		o.Logger.Warn("this controller leads no more: it did not reach the store in time", "term", row.Term)
	}
}

// campaign returns this controller's row once it has won, and a time before that was written.
func (o Office) campaign(ctx context.Context) (row state.Office, since time.Time, won bool) {
	var candidacy, leader state.Office
	var seen time.Time // when the candidacy was first seen
	for ok := true; ok; ok = o.pause(ctx) {
		view := o.Store.Latest()
		if now := rowOf(view, state.Candidate); now != candidacy {
			candidacy, seen = now, time.Now()
		}
		if now := rowOf(view, state.Leader); now != leader && now.Holder != "" {
			leader = now
			o.Logger.Info("this controller stands by", "leader", leader.Holder, "term", leader.Term)
		}
		var overdue string
		if since = time.Now(); since.Sub(seen) >= o.scaled(patience) {
			overdue = candidacy.Ticket
		}
		err := o.attempt(ctx, func(tx store.Tx) (err error) {
			row, err = o.stand(tx, overdue)
			return err
		})
		if err == nil && row.Key == state.Leader {
			return row, since, true
		}
	}
	return row, since, false
}

// stand takes the office if it is vacant or the candidacy has the overdue ticket. Otherwise it sees
// to it that there is a candidacy. It returns the row that it wrote.
func (o Office) stand(tx store.Tx, overdue string) (state.Office, error) {
	leader, candidacy := rowOf(tx, state.Leader), rowOf(tx, state.Candidate)
	row := state.Office{Key: state.Candidate, Holder: o.Name, Ticket: rand.Text()}
	switch {
	case leader.Holder == "", overdue != "" && candidacy.Ticket == overdue:
		row.Key, row.Term = state.Leader, leader.Term+1
		return row, errors.Join(dismiss(tx), state.Offices.Put(tx, row))
	case candidacy.Ticket == "":
		return row, state.Offices.Put(tx, row)
	}
	return state.Office{}, nil
}

// serve runs lead, and keeps the office meanwhile.
func (o Office) serve(ctx context.Context, row state.Office, since time.Time, lead func(context.Context, *Term) error) error {
	var keeper sync.WaitGroup
	defer keeper.Wait()
	ctx, end := context.WithCancel(ctx)
	defer end()
	term := &Term{Store: o.Store, office: o, row: row, end: end}
	keeper.Go(func() {
		expiry := time.AfterFunc(o.scaled(tenure)-time.Since(since), end)
		defer expiry.Stop()
		for o.pause(ctx) {
			if begun := time.Now(); o.attempt(ctx, term.fenced(dismiss)) == nil {
				expiry.Reset(o.scaled(tenure) - time.Since(begun))
			}
		}
	})
	return lead(ctx, term)
}

// resign spares the next leader its wait, which is all that a failure costs.
func (o Office) resign(ctx context.Context, row state.Office) {
	_ = o.attempt(context.WithoutCancel(ctx), func(tx store.Tx) error {
		if rowOf(tx, state.Leader) != row {
			return nil
		}
		return state.Offices.Put(tx, state.Office{Key: state.Leader, Ticket: rand.Text(), Term: row.Term})
	})
}

// attempt runs a transaction on the newest rows. Without Sync, one that writes nothing would
// succeed on old ones.
func (o Office) attempt(ctx context.Context, fn func(store.Tx) error) error {
	limited, cancel := context.WithTimeout(ctx, o.scaled(attemptLimit))
	defer cancel()
	err := o.Store.Sync(limited)
	if err == nil {
		_, err = o.Store.Update(store.MakingRoom(limited), fn)
	}
	if err != nil && ctx.Err() == nil {
		o.Logger.Warn("cannot ask the store who leads; check etcd, or raise time_scale if it is slow", "error", err)
	}
	return err
}

// pause waits for the next look; false if ctx has ended.
func (o Office) pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-time.After(o.scaled(interval)):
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
