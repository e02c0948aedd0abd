package election

//test:race push

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// rival is a controller whose connection to the store can fail.
type rival struct {
	store.Backend
	store.Leases
	db     *store.DB
	deaf   atomic.Bool          // it gets no news
	mute   atomic.Bool          // its renewals and writes are lost
	lag    atomic.Int64         // how long each call takes
	weak   atomic.Bool          // not eligible
	yields atomic.Bool          // another is fitter
	term   atomic.Pointer[Term] // nil while it stands by
	stop   context.CancelFunc
}

func (r *rival) call(ctx context.Context) error {
	if r.mute.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return wait.Sleep(ctx, time.Duration(r.lag.Load()))
}

func (r *rival) Renew(ctx context.Context, lease store.Lease) error {
	if err := r.call(ctx); err != nil {
		return err
	}
	defer pass(time.Millisecond) // the answer takes time, too
	pass(time.Millisecond)
	return r.Leases.Renew(ctx, lease)
}

func (r *rival) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	if err := r.call(ctx); err != nil {
		return 0, err
	}
	return r.Backend.Commit(ctx, c)
}

func (r *rival) Current(ctx context.Context) (store.Revision, error) {
	if err := r.call(ctx); err != nil {
		return 0, err
	}
	return r.Backend.Current(ctx)
}

func (r *rival) Follow(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) error {
	return r.Backend.Follow(ctx, after, func(c store.RawCommit) error {
		for r.deaf.Load() && ctx.Err() == nil {
			pass(50 * time.Millisecond)
		}
		return deliver(c)
	})
}

// pass lets fake time pass.
func pass(d time.Duration) { <-time.After(d) }

// enter starts a rival. All have one name, as with a copied cluster file. leads is told +1 and -1.
func enter(t *testing.T, memory *memstore.Memory, scale float64, leads func(int32)) *rival {
	r, log := &rival{Backend: memory.Backend()}, slog.New(slog.DiscardHandler)
	r.Leases = r.Backend.(store.Leases)
	db, err := store.Open(t.Context(), r, state.Schema(), log)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	r.db, r.stop = db, stop
	var running sync.WaitGroup
	running.Go(func() {
		eligible := func() bool { return !r.weak.Load() }
		yields := func(bool) bool { return r.yields.Load() }
		err := Election{Store: db, Name: "same", Scale: scale, Logger: log, Eligible: eligible, Yields: yields}.Run(ctx, func(ctx context.Context, term *Term) error {
			r.term.Store(term)
			leads(1)
			<-ctx.Done()
			leads(-1)
			r.term.Store(nil)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { running.Wait(); db.Close() })
	synctest.Wait()
	return r
}

func TestTermsNeverOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leaders atomic.Int32
		var all []*rival
		memory, random := memstore.New(), rand.New(rand.NewPCG(1, 2))
		for range 3 {
			all = append(all, enter(t, memory, 1, func(change int32) {
				if leaders.Add(change) > 1 {
					t.Error("two lead")
				}
			}))
		}
		for range 600 {
			r := all[random.IntN(len(all))]
			faults := []*atomic.Bool{&r.deaf, &r.mute, &r.yields}
			faults[random.IntN(len(faults))].Store(random.IntN(3) == 0)
			r.lag.Store(random.Int64N(int64(time.Second)))
			pass(time.Duration(random.Int64N(int64(tenure))))
		}
		for _, r := range all {
			r.deaf.Store(false)
			r.mute.Store(false)
			r.yields.Store(false)
		}
		pass(time.Minute)
		settled := rowOf(all[0].db.Latest(), state.Leader)
		pass(time.Minute)
		if now := rowOf(all[0].db.Latest(), state.Leader); leaders.Load() != 1 || now != settled || now.Term < 10 {
			t.Errorf("%d lead; the lead went from %+v to %+v without a fault", leaders.Load(), settled, now)
		}
	})
}

// three starts three rivals, of which the first leads.
func three(t *testing.T) (first, second, third *rival) {
	memory, ignore := memstore.New(), func(int32) {}
	return enter(t, memory, 1, ignore), enter(t, memory, 1, ignore), enter(t, memory, 1, ignore)
}

func TestSlowStoreKeepsItsLeaderWithoutWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, third := three(t)
		before := first.db.Latest().Revision()
		for _, r := range []*rival{first, second, third} {
			r.lag.Store(int64(2 * time.Second))
		}
		pass(10 * time.Minute)
		if now := first.db.Latest().Revision(); first.term.Load() == nil || now != before {
			t.Errorf("its term is %v; the store went from revision %d to %d", first.term.Load(), before, now)
		}
	})
}

func TestLeadMovesOnceAndInTime(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*rival)
		limit time.Duration
	}{
		"stopped":   {func(r *rival) { r.stop() }, interval},
		"cut off":   {func(r *rival) { r.mute.Store(true) }, tenure},
		"less fit":  {func(r *rival) { r.yields.Store(true) }, 2 * interval},
		"hung disk": {func(r *rival) { r.deaf.Store(true) }, readInterval + readLimit + tenure},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, second, third := three(t)
				second.yields.Store(true)
				pass(time.Minute + interval/2)
				test.fault(first)
				looptest.Write(t, third.db, func(tx store.Tx) error { return state.Claims.Put(tx, state.Claim{Key: "news"}) })
				if pass(test.limit + interval/4); first.term.Load() != nil || third.term.Load() == nil {
					t.Fatalf("the terms are %v, %v and %v", first.term.Load(), second.term.Load(), third.term.Load())
				}
				if pass(10 * time.Minute); rowOf(third.db.Latest(), state.Leader).Term != 2 {
					t.Errorf("the lead has moved again: %+v", rowOf(third.db.Latest(), state.Leader))
				}
			})
		})
	}
}

func TestLastResortRarelyResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		only := enter(t, memstore.New(), 1, func(int32) {})
		only.yields.Store(true)
		pass(10 * time.Minute)
		if row := rowOf(only.db.Latest(), state.Leader); only.term.Load() == nil || row.Term < 3 || row.Term > 6 {
			t.Errorf("its term is %v, and the row %+v", only.term.Load(), row)
		}
	})
}

// An upgrade leaves a row without a lease, and a restore one whose lease is unknown.
func TestRowWithoutALeaseIsReplacedAfterTheTenure(t *testing.T) {
	for _, lease := range []store.Lease{0, 77} {
		synctest.Test(t, func(t *testing.T) {
			memory := memstore.New()
			db, err := memory.Open(t.Context(), state.Schema(), slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			defer db.Close()
			looptest.Write(t, db, func(tx store.Tx) error {
				return errors.Join(state.Offices.Put(tx, state.Office{Key: state.Leader, Holder: "old", Lease: lease}),
					state.Offices.Put(tx, state.Office{Key: state.Candidate, Holder: "older"}))
			})
			next := enter(t, memory, 1, func(int32) {})
			if pass(tenure - time.Millisecond); next.term.Load() != nil {
				t.Errorf("lease %d: it has not waited", lease)
			}
			if pass(interval); next.term.Load() == nil || state.Offices.Len(db.Latest()) != 1 {
				t.Errorf("lease %d: its term is %v, with %d rows", lease, next.term.Load(), state.Offices.Len(db.Latest()))
			}
		})
	}
}

// A leader in a paused VM wakes with old rows, and with a clock that says that no time has passed.
func TestLeaderWithAStoppedClockCanDoNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New()
		first := enter(t, memory, 1000, func(int32) {})
		first.deaf.Store(true)
		second := enter(t, memory, 1, func(int32) {})
		pass(2 * tenure)
		stale, present := first.term.Load(), second.term.Load()
		if stale == nil || present == nil || !present.Confirm(t.Context()) {
			t.Fatalf("the terms are %v and %v", stale, present)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if stale.Confirm(ctx) {
			t.Error("it may give orders")
		}
		time.AfterFunc(time.Second, func() { first.deaf.Store(false) })
		_, err := stale.Update(t.Context(), func(tx store.Tx) error { return state.Claims.Put(tx, state.Claim{Key: "late"}) })
		synctest.Wait()
		if !errors.Is(err, errDeposed) || state.Claims.Has(second.db.Latest(), "late") || first.term.Load() != nil {
			t.Errorf("its write: %v; its term is %v", err, first.term.Load())
		}
	})
}

func TestIneligibleControllerDoesNotLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New()
		first := enter(t, memory, 1, func(int32) {})
		second := enter(t, memory, 1, func(int32) {})
		first.weak.Store(true)
		if pass(3 * interval); first.term.Load() != nil || second.term.Load() == nil {
			t.Fatal("the leader has not handed over")
		}
		second.weak.Store(true)
		if pass(3 * tenure); first.term.Load() != nil || second.term.Load() != nil {
			t.Error("an ineligible controller leads")
		}
	})
}
