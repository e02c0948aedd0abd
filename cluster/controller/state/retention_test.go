package state

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestEventsAreRetainedPerOwner(t *testing.T) {
	type events struct {
		like        cluster.Event
		count, kept int
	}
	long := strings.Repeat("x", 800) // a row of between 900 and 1000 bytes
	plenty := store.Tally{Rows: 1 << 30, Bytes: 1 << 30}
	for name, test := range map[string]struct {
		keep   Retention
		events []events // oldest first
	}{
		"a flood drops only the tenant's own": {Retention{store.Tally{Rows: 100, Bytes: 1 << 30}, plenty}, []events{
			{cluster.Event{}, 3, 3},
			{cluster.Event{Node: "one"}, 100, 100},
			{cluster.Event{Tenant: "blue", Node: "one"}, 5, 5},
			{cluster.Event{Tenant: "green", Node: "one"}, 400, 100},
			{cluster.Event{Node: "two"}, 150, 100},
		}},
		"bytes": {Retention{store.Tally{Rows: 100, Bytes: 5000}, plenty}, []events{
			{cluster.Event{Tenant: "blue"}, 20, 20},
			{cluster.Event{Tenant: "green", Message: long}, 20, 5},
		}},
		"the total is taken from the largest": {Retention{plenty, store.Tally{Rows: 100, Bytes: 1 << 30}}, []events{
			{cluster.Event{Node: "one"}, 10, 10},
			{cluster.Event{Tenant: "blue"}, 60, 45},
			{cluster.Event{Tenant: "green"}, 90, 45},
		}},
		"the total in bytes": {Retention{plenty, store.Tally{Rows: 1 << 30, Bytes: 10_000}}, []events{
			{cluster.Event{Tenant: "blue", Message: long}, 8, 5},
			{cluster.Event{Tenant: "green", Message: long}, 20, 5},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := memstore.Open(t.Context(), Schema(), slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			var want []string
			for k, some := range test.events {
				for n := range some.count {
					event := some.like
					event.Reason = fmt.Sprint(k, "/", n)
					_, problem := db.Update(t.Context(), func(tx store.Tx) error { return PutEvent(tx, event) })
					if err = errors.Join(err, problem); n >= some.count-some.kept {
						want = append(want, event.Reason)
					}
				}
			}
			if err := errors.Join(err, TrimEvents(t.Context(), db, test.keep)); err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, event := range slices.Collect(AllEvents(db.Latest())) {
				got = append(got, event.Reason)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("events (-want +got): %s", diff)
			}
		})
	}
}
