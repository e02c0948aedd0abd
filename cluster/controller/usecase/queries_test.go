package usecase

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/usagehistory"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// inStore runs a test with a controller that has no reconciler.
func inStore(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.open(w.memory.Backend())
		test(w)
	})
}

func putRows[T any](w *world, table *store.Table[T], rows ...T) {
	w.t.Helper()
	for _, row := range rows {
		if err := w.c.update(w.ctx, func(tx store.Tx) error { return table.Put(tx, row) }); err != nil {
			w.t.Fatal(err)
		}
	}
}

func TestLatestEventsAreTheListReversed(t *testing.T) {
	inStore(t, func(w *world) {
		severities := []cluster.Severity{cluster.Info, cluster.Warning, cluster.Error}
		for first := 0; first < 60; first += 6 { // rows of six, so that pages begin inside rows
			var events []cluster.Event
			for i := first; i < first+6; i++ {
				events = append(events, cluster.Event{
					ID: fmt.Sprintf("%02d", i), Severity: severities[i%3],
					Tenant: fmt.Sprint("t", i/6%2), Node: fmt.Sprint("n", i%5), Instance: fmt.Sprint("i", i%12),
				})
			}
			putRows(w, state.Events, state.EventRow{Event: events[0], Later: events[1:]})
		}
		for _, c := range []struct {
			scope  string
			filter EventFilter
			count  int
		}{
			{Operator, EventFilter{}, 60},
			{Operator, EventFilter{Severity: cluster.Warning}, 40},
			{Operator, EventFilter{Severity: cluster.Error, Node: "n1"}, 4},
			{"t0", EventFilter{Severity: cluster.Error}, 10},
			{"t0", EventFilter{Instance: "i2"}, 5},
			{"t1", EventFilter{Instance: "i2"}, 0}, // another tenant's
		} {
			want, _, _ := w.c.Events(w.ctx, c.scope, c.filter)
			slices.Reverse(want)
			var got []cluster.Event
			for c.filter.Limit = 4; ; {
				page, next, err := w.c.LatestEvents(w.ctx, c.scope, c.filter)
				if got, c.filter.After = append(got, page...), next; err != nil || next == "" {
					break
				}
			}
			if len(got) != c.count || !slices.Equal(got, want) {
				t.Errorf("%+v in %q: got %v, want %d: %v", c.filter, c.scope, got, c.count, want)
			}
		}
	})
}

func TestDeletionSkipsWhatNoLongerMatches(t *testing.T) {
	inStore(t, func(w *world) {
		selected := []cluster.Instance{
			{ID: "failed", Tenant: "t", State: cluster.Failed, Node: "n"},
			{ID: "started", Tenant: "t", State: cluster.Active, Node: "n"},
			{ID: "moved", Tenant: "t", State: cluster.Failed, Node: "m"},
		}
		putRows(w, state.Instances.Table, selected...)
		var filter InstanceFilter
		filter.States, filter.Node = []cluster.State{cluster.Failed}, "n"
		if n, err := w.c.deleteSome(w.ctx, selected, filter); len(n) != 1 || err != nil {
			t.Errorf("deleted %d, want 1: %v", len(n), err)
		}
		for i := range state.Instances.All(w.c.store.Latest()) {
			if (i.Desired == cluster.WantDeleted) != (i.ID == "failed") {
				t.Errorf("%s is %s", i.ID, i.State)
			}
		}
	})
}

func TestProgressLastsAsLongAsItsStart(t *testing.T) {
	inStore(t, func(w *world) {
		i := cluster.Instance{ID: "i", Tenant: "t", Node: "n", State: cluster.Starting, Generation: 1}
		putRows(w, state.Instances.Table, i)
		w.c.noteProgress("n", payload.Progress{Instance: "i", Generation: 1, Percent: 40})
		w.c.noteProgress("other", payload.Progress{Instance: "i", Generation: 1, Percent: 99})
		if p := w.c.Progress(i); p == nil || p.Percent != 40 {
			t.Errorf("progress is %v", p)
		}
		active, again, restarted := i, i, i
		active.State, again.Generation, restarted.Restarts = cluster.Active, 2, 1
		for _, later := range []cluster.Instance{active, again, restarted} {
			if w.c.Progress(later) != nil {
				t.Errorf("stale progress for %+v", later)
			}
		}
		for n := range 200 {
			active.ID = fmt.Sprint(n)
			putRows(w, state.Instances.Table, active)
			w.c.noteProgress("n", payload.Progress{Instance: active.ID, Generation: 1})
		}
		if n := len(w.c.progress.latest); n > 100 || w.c.Progress(i) == nil {
			t.Errorf("%d reports are kept, and that of the starting instance is %v", n, w.c.Progress(i))
		}
	})
}

func TestHistoryCountsOnlyANodesOwnInstances(t *testing.T) {
	inStore(t, func(w *world) {
		putRows(w, state.Tenants, cluster.Tenant{ID: "red"}, cluster.Tenant{ID: "blue"})
		putRows(w, state.Instances.Table,
			cluster.Instance{ID: "own", Tenant: "red", Node: "n"},
			cluster.Instance{ID: "blue's", Name: "db", Tenant: "blue", Node: "n"},
			cluster.Instance{ID: "elsewhere", Tenant: "red", Node: "other"},
			cluster.Instance{ID: "cnci", Tenant: "red", Node: "n", Kind: cluster.KindCNCI})
		var samples []cluster.InstanceStatistics
		for n, id := range []string{"own", "blue's", "elsewhere", "cnci", "unknown"} {
			samples = append(samples, cluster.InstanceStatistics{Instance: id, MemoryMiB: 1 << n})
		}
		w.c.recordUsage("n", samples)
		time.Sleep(10 * time.Second)
		for scope, want := range map[string]float64{"red": 1, "blue": 2, Operator: 3} {
			if got := w.c.History(scope, usagehistory.Hour); len(got) != 1 || got[0].MemoryMiB != want {
				t.Errorf("scope %q: %v, want %v MiB", scope, got, want)
			}
		}
		if _, err := w.c.InstanceHistory(w.ctx, "red", "db", usagehistory.Hour); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("another tenant's instance: %v", err)
		}
	})
}

func TestUsageOfAnUnmountedVolumeInCephIsKept(t *testing.T) {
	inStore(t, func(w *world) {
		putRows(w, state.Instances.Table, cluster.Instance{ID: "db", Tenant: "red", Node: "n", State: cluster.Exited})
		full := map[string]cluster.DataUse{}
		for id, instance := range map[string]string{"unmounted": "db", "emptied": "db", "detached": ""} {
			putRows(w, state.Volumes.Table, cluster.Volume{ID: id, Tenant: "red", Instance: instance, Storage: cluster.StorageCeph, Content: cluster.ContentFiles})
			full[id] = cluster.DataUse{UsedMiB: 9}
		}
		w.c.samples.put("n", cluster.NodeStatistics{Space: cluster.Space{Volumes: full}})
		got := map[string]cluster.DataUse{"emptied": {UsedMiB: 1}}
		w.c.keepUnmounted("n", &cluster.Space{Volumes: got})
		if len(got) != 2 || got["unmounted"].UsedMiB != 9 || got["emptied"].UsedMiB != 1 {
			t.Errorf("got %v", got)
		}
	})
}
