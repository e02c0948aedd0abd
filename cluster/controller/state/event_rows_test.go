package state

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func openForEvents(t *testing.T) *store.DB {
	t.Helper()
	db, err := memstore.Open(t.Context(), Schema(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func TestPagesHaveEachEventOnceWithConcurrentWriters(t *testing.T) {
	db := openForEvents(t)
	put := func(tx store.Tx) error { return PutEvent(tx, cluster.Event{Tenant: "blue", Reason: "Started"}) }
	_, err := db.Update(t.Context(), func(tx store.Tx) error {
		return PackEvents(tx, func(tx store.Tx) error {
			first := put(tx)
			_, concurrent := db.Update(t.Context(), put)
			return errors.Join(first, concurrent, put(tx), put(tx))
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	var paged []string
	after := ""
	for range 5 { // pages of one event
		for event := range EventsBefore(after, Events.Backward(db.Latest(), after)) {
			after = event.ID
			paged = append(paged, after)
			break
		}
	}
	if len(paged) != 4 {
		t.Errorf("the pages have %v, want 4 events", paged)
	}
}

func TestPackedEventsKeepTheirOrderAndOwner(t *testing.T) {
	db := openForEvents(t)
	owners := slices.Concat(slices.Repeat([]string{"blue"}, 140), []string{"green", "blue", ""})
	_, err := db.Update(t.Context(), func(tx store.Tx) error {
		return PackEvents(tx, func(tx store.Tx) (err error) {
			for n, tenant := range owners {
				// The same ID for all is what a clock that was set back leads to.
				event := cluster.Event{ID: "0199f000-0000-7000-8000-000000000000", Tenant: tenant, Reason: fmt.Sprint(n)}
				err = errors.Join(err, PutEvent(tx, event))
			}
			if got := tx.Operations(); got != 6 {
				t.Errorf("%d operations, want 6", got)
			}
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Collect(AllEvents(db.Latest()))
	if len(all) != len(owners) {
		t.Fatalf("%d events, want %d", len(all), len(owners))
	}
	for n, event := range all {
		if event.Reason != fmt.Sprint(n) || event.Tenant != owners[n] || n > 0 && event.ID <= all[n-1].ID {
			t.Errorf("event %d is %+v", n, event)
		}
	}
	if got := slices.Collect(EventsIn(Events.By(db.Latest(), ByTenant, "green"))); !slices.Equal(got, all[140:141]) {
		t.Errorf("green has %+v", got)
	}

	plenty := store.Tally{Rows: 1 << 30, Bytes: 1 << 30}
	for _, keep := range []int{120, 100, 30} { // the first row is shortened twice
		if err := TrimEvents(t.Context(), db, Retention{store.Tally{Rows: int64(keep), Bytes: 1 << 30}, plenty}); err != nil {
			t.Fatal(err)
		}
		want := slices.Clone(all[141-keep:])
		if got := slices.Collect(AllEvents(db.Latest())); !slices.Equal(got, want) {
			t.Errorf("%d events are kept, want the newest %d", len(got), len(want))
		}
		if got := slices.Collect(EventsBefore(want[0].ID, Events.Backward(db.Latest(), want[0].ID))); len(got) > 0 {
			t.Errorf("before the oldest event come %+v", got)
		}
	}
	var dropped int
	_, err = db.Update(t.Context(), func(tx store.Tx) (err error) {
		dropped, err = DropEvents(tx, Events.All(tx))
		return err
	})
	if want := 30 + 2; dropped != want || err != nil {
		t.Errorf("dropped %d events, want %d: %v", dropped, want, err)
	}
}
