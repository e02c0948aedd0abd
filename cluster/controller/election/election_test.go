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

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/cluster/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

// rival is a controller whose news from the store can be held up.
type rival struct {
	store.Backend
	db   *store.DB
	deaf atomic.Bool
	weak atomic.Bool          // not eligible
	term atomic.Pointer[Term] // nil while it stands by
	stop context.CancelFunc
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
	db, err := store.Open(t.Context(), r, state.Schema(), log)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	r.db, r.stop = db, stop
	var running sync.WaitGroup
	running.Go(func() {
		eligible := func() bool { return !r.weak.Load() }
		err := Election{Store: db, Name: "same", Scale: scale, Logger: log, Eligible: eligible}.Run(ctx, func(ctx context.Context, term *Term) error {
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
		for range 300 {
			all[random.IntN(len(all))].deaf.Store(random.IntN(2) == 0)
			pass(time.Duration(random.Int64N(int64(patience))))
		}
		for _, r := range all {
			r.deaf.Store(false)
		}
		pass(3 * patience)
		settled := rowOf(all[0].db.Latest(), state.Leader)
		pass(time.Minute)
		if now := rowOf(all[0].db.Latest(), state.Leader); leaders.Load() != 1 || now != settled || now.Term < 10 {
			t.Errorf("%d lead; the lead went from %+v to %+v without a fault", leaders.Load(), settled, now)
		}
	})
}

func TestLoneLeaderWritesNothingAndHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New()
		first := enter(t, memory, 1, func(int32) {})
		before := first.db.Latest().Revision()
		pass(time.Minute)
		if now := first.db.Latest().Revision(); first.term.Load() == nil || now != before {
			t.Errorf("its term is %v; the store went from revision %d to %d", first.term.Load(), before, now)
		}
		second := enter(t, memory, 1, func(int32) {})
		first.stop()
		pass(2 * interval)
		if second.term.Load() == nil {
			t.Error("the second waits for one that has resigned")
		}
	})
}

// A leader in a paused VM wakes with old rows, and with a clock that says that no time has passed.
func TestLeaderWithAStoppedClockCanDoNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New()
		first := enter(t, memory, 1000, func(int32) {})
		first.deaf.Store(true)
		second := enter(t, memory, 1, func(int32) {})
		pass(2 * patience)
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
		if pass(3 * patience); first.term.Load() != nil || second.term.Load() != nil {
			t.Error("an ineligible controller leads")
		}
	})
}
