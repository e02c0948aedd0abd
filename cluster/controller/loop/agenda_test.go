package loop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

// bench runs an agenda with a step for each changed job. A step takes stepTime.
type bench struct {
	Agenda
	t     *testing.T
	db    *store.DB
	mu    sync.Mutex // orders a step after the test's last read of steps
	steps []string
	then  func(tenant, id string) // ends each step
}

const stepTime = 10 * time.Millisecond

func onBench(t *testing.T, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		db, err := memstore.Open(t.Context(), state.Schema(), nil)
		require.NoError(t, err)
		b, done := &bench{t: t, db: db, then: func(string, string) {}}, make(chan error)
		follow := func(commit store.Commit) {
			for row := range state.Jobs.Changes(commit) {
				b.Add(row.New.Tenant, row.Key)
			}
		}
		step := func(_ context.Context, tenant, id string) {
			b.mu.Lock()
			b.steps = append(b.steps, id)
			b.mu.Unlock()
			time.Sleep(stepTime)
			b.then(tenant, id)
		}
		go func() { done <- b.Run(t.Context(), Env{Store: db}, follow, step, state.Jobs, state.Usages) }()
		synctest.Wait()
		test(b)
		require.NoError(t, db.Close())
		if err := <-done; !errors.Is(err, cluster.ErrUnavailable) {
			t.Errorf("when the store closes: %v", err)
		}
	})
}

func (b *bench) write(change func(store.Tx) error) {
	_, err := b.db.Update(b.t.Context(), change)
	require.NoError(b.t, err)
	synctest.Wait()
}

func (b *bench) touch(tenant, id string) {
	b.write(func(tx store.Tx) error { return state.Jobs.Put(tx, cluster.Job{ID: id, Tenant: tenant}) })
}

func (b *bench) expectAfter(d time.Duration, steps ...string) {
	b.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.steps, steps) {
		b.t.Errorf("the steps are %v, want %v", b.steps, steps)
	}
}

func TestAgendaAlternatesBetweenTenants(t *testing.T) {
	onBench(t, func(b *bench) {
		for n := range 100 {
			b.touch("red", fmt.Sprint("red", n))
		}
		b.touch("blue", "blue0")
		b.touch("blue", "blue1")
		turns := []string{"red0", "red1", "blue0", "red2", "blue1", "red3"}
		b.expectAfter(stepTime*11/2, turns...)
		b.expectAfter(stepTime, turns...) // red rests, because blue was active
		b.expectAfter(stepTime, append(turns, "red4")...)
	})
}

func TestAgendaRemindsAndUnblocks(t *testing.T) {
	onBench(t, func(b *bench) {
		b.then = func(tenant, id string) {
			if len(b.steps) <= 2 {
				b.Block(tenant, id)
				b.Remind(tenant, id, time.Now().Add(time.Hour))
			}
		}
		b.touch("red", "r")
		b.touch("blue", "b")
		b.expectAfter(time.Minute, "r", "b")
		b.write(func(tx store.Tx) error { return state.Usages.Put(tx, state.UsageRow{Tenant: "blue"}) })
		b.expectAfter(58*time.Minute, "r", "b", "b")
		b.expectAfter(time.Hour, "r", "b", "b", "r") // the step of b has cancelled its reminder
	})
}
