package loop

//test:race push

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := memstore.Open(t.Context(), state.Schema(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		write := func(change func(store.Tx) error) {
			if _, err := db.Update(t.Context(), change); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		followed := func(tx store.Tx) error { return state.Nodes.Put(tx, cluster.Node{ID: "n"}) }
		type result struct {
			due time.Time
			err error
		}
		results, done := make(chan result), make(chan error)
		round := func(context.Context) (time.Time, error) {
			r := <-results
			return r.due, r.err
		}
		// expect finishes the round that is running, if there is one
		expect := func(when string, want bool, r result) {
			t.Helper()
			synctest.Wait()
			select {
			case results <- r:
				if !want {
					t.Errorf("a round ran %s", when)
				}
			default:
				if want {
					t.Errorf("no round ran %s", when)
				}
			}
		}
		env := Env{Store: db, Logger: slog.New(slog.DiscardHandler)}
		go func() { done <- Follow(t.Context(), env, round, state.Nodes) }()

		expect("at the start", true, result{})
		write(func(tx store.Tx) error { return state.Pools.Put(tx, cluster.Pool{ID: "p"}) })
		expect("after a change of another table", false, result{})
		write(followed)
		expect("after a change", true, result{due: time.Now().Add(time.Hour)})
		time.Sleep(time.Hour)
		expect("when it was due", true, result{err: errors.New("failed")})
		time.Sleep(retryAfter)
		expect("after a failure", true, result{})
		db.Close()
		if err := <-done; !errors.Is(err, cluster.ErrUnavailable) {
			t.Errorf("after the store closed: %v", err)
		}
	})
}
