package job

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// slowStore makes each transaction take stepTime.
type slowStore struct{ store.Store }

const stepTime = 2 * time.Millisecond

func (s slowStore) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	time.Sleep(stepTime)
	return s.Store.Update(ctx, change)
}

func TestThousandJobsOfOneTenantAtMostDoubleAnothersRun(t *testing.T) {
	inWorld(t, func(w *world) {
		w.halt()
		ctx, cancel := context.WithCancel(w.t.Context())
		defer func() { cancel(); w.pass(2 * stepTime) }()
		go func() { _ = Run(ctx, loop.Env{Store: slowStore{w.db}, Logger: slog.New(slog.DiscardHandler)}) }()
		w.put(cluster.JobSpec{Count: 3})
		id := w.job().ID
		run := func() time.Duration {
			w.pass(stepTime * 3 / 2)
			begun := time.Now()
			w.write(func(tx store.Tx) error {
				j, _ := state.Jobs.Get(tx, id)
				_, err := startNow(tx, j)
				return err
			})
			for ; ; w.pass(stepTime / 2) {
				for i := range state.Instances.By(w.db.Latest(), state.ByJob, id) {
					if i.State == cluster.Pending {
						w.report(i, cluster.Exited, 0)
					}
				}
				if j, _ := state.Jobs.Get(w.db.Latest(), id); j.Runs[len(j.Runs)-1].State == cluster.RunSucceeded {
					return time.Since(begun)
				}
			}
		}
		idle := run()

		const busy = "blue"
		w.write(func(tx store.Tx) error {
			return looptest.PutTenant(tx, cluster.Tenant{ID: busy, Name: busy, SubnetBits: 24, Quota: cluster.NoQuota()})
		})
		j := w.job()
		j.Tenant, j.Runs, j.Spec.Schedule = busy, nil, "* * * * *"
		for n := range 1000 {
			j.ID, j.Name = fmt.Sprint("busy-", n), fmt.Sprint("busy-", n)
			w.write(func(tx store.Tx) error { return state.Jobs.Put(tx, j) })
		}
		w.pass(time.Until(Next(j)) + 100*stepTime)
		if loaded := run(); loaded > 2*idle {
			t.Errorf("the run took %s, and %s when the loop was idle", loaded, idle)
		}
		started := 0
		for j := range state.Jobs.By(w.db.Latest(), state.ByTenant, busy) {
			started += len(j.Runs)
		}
		if started < 100 || started == 1000 {
			t.Errorf("%d of the other tenant's runs had begun, so the loop was not busy with them", started)
		}
	})
}
