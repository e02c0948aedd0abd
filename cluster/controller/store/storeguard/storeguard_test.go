package storeguard

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestWarnsOnceEachTimeTheStoreFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		looptest.Write(t, db, func(tx store.Tx) error {
			return errors.Join(
				state.Tenants.Put(tx, cluster.Tenant{ID: "1", Name: "blue"}),
				state.Tenants.Put(tx, cluster.Tenant{ID: "2", Name: "green"}),
				state.Images.Put(tx, cluster.Image{ID: "i", Tenant: "1", Bytes: 1 << 30}),
				state.Workloads.Put(tx, cluster.Workload{ID: "w", Tenant: "2"}))
		})
		var used atomic.Int64
		go Run(t.Context(), loop.Env{
			Store:     db,
			Logger:    slog.New(slog.DiscardHandler),
			StoreSize: func() (int64, int64) { return used.Load(), 100 },
		})
		var events []cluster.Event
		for _, step := range []struct{ used, events int }{{74, 0}, {75, 1}, {65, 1}, {90, 1}, {59, 1}, {80, 2}} {
			used.Store(int64(step.used))
			time.Sleep(2 * interval) // in the bubble
			if events = slices.Collect(state.AllEvents(db.Latest())); len(events) != step.events {
				t.Fatalf("at %d%% there are %d events, want %d", step.used, len(events), step.events)
			}
		}
		if last := events[1]; last.Tenant != "" || !strings.Contains(last.Message, "green has the most") {
			t.Errorf("event = %+v", last)
		}
	})
}
