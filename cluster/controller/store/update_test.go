package store_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

// unanswered is a backend that commits, but withholds its response once silent is set.
type unanswered struct {
	store.Backend
	silent bool
}

func (b *unanswered) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	revision, err := b.Backend.Commit(ctx, c)
	if b.silent {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return revision, err
}

func TestTimedOutCommitWarnsOfItsOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := &unanswered{Backend: memstore.New().Backend()}
		db, err := store.Open(t.Context(), backend, store.Schema{Tables: []store.AnyTable{notes}, TimeScale: 4}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		backend.silent = true
		began := time.Now()
		_, err = db.Update(t.Context(), func(tx store.Tx) error { return notes.Put(tx, note{ID: "a"}) })
		if !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), "may have taken effect") {
			t.Errorf("Update() = %v, want ErrUnavailable with a warning", err)
		}
		if took := time.Since(began); took != time.Minute {
			t.Errorf("Update() timed out after %v, want 4 × 15 s", took)
		}
	})
}

// slow is a backend whose commits take 100 ms.
type slow struct{ store.Backend }

func (b slow) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	time.Sleep(100 * time.Millisecond)
	return b.Backend.Commit(ctx, c)
}

// Each writer alone needs longer than the time limit of one Update, so they must alternate.
func TestWriterInALoopDoesNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := store.Open(t.Context(), slow{memstore.New().Backend()}, store.Schema{Tables: []store.AnyTable{notes}}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		var writers sync.WaitGroup
		for range 4 {
			writers.Go(func() {
				for range 200 {
					if _, err := db.Update(t.Context(), func(tx store.Tx) error { return notes.Put(tx, note{ID: "a"}) }); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		writers.Wait()
	})
}
