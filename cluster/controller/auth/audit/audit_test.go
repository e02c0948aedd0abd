package audit

//test:race push

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const blue, green = "blue-id", "green-id"

// world is a store with two tenants, whose writes can be counted, refused and interleaved.
type world struct {
	store.Store
	t       *testing.T
	full    atomic.Bool
	updates atomic.Int64
	during  func() // the next update
	output  bytes.Buffer
}

func (w *world) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	if w.full.Load() && !store.MakesRoom(ctx) {
		return 0, store.ErrUnavailable
	}
	if during := w.during; during != nil {
		w.during = nil
		during()
	}
	w.updates.Add(1)
	return w.Store.Update(ctx, change)
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{Store: db, t: t}
		for id, name := range map[string]string{blue: "blue", green: "green"} {
			w.must(func(tx store.Tx) error { return state.Tenants.Put(tx, cluster.Tenant{ID: id, Name: name}) })
		}
		test(t, w)
	})
}

func (w *world) must(change func(store.Tx) error) {
	w.t.Helper()
	looptest.Write(w.t, w.Store, change)
}

// start runs a controller's log.
func (w *world) start() (l *Log, stop func()) {
	l = New(w, slog.New(slog.NewTextHandler(&w.output, nil)))
	stop = l.Start(w.t.Context())
	w.t.Cleanup(stop)
	return l, stop
}

func settle() {
	time.Sleep(2 * delay)
	synctest.Wait()
}

// add records objects that are named from to from+count-1.
func add(l *Log, tenant string, class state.AuditClass, from, count int) {
	for n := range count {
		l.Add(Record{Tenant: tenant, Class: class, Operation: "op", Object: fmt.Sprint(from + n)})
	}
}

// stored returns a group's records, and how many requests they stand for.
func (w *world) stored(tenant string, class state.AuditClass) (records []Record, requests int) {
	records = slices.Collect(state.Audit.By(w.Latest(), state.ByAuditGroup, Record{Tenant: tenant, Class: class}.Group()))
	for _, record := range records {
		requests += 1 + record.Omitted
	}
	return records, requests
}

func TestFloodsPushOutOnlyTheirOwnClass(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		add(l, green, state.AuditChange, 0, 1)
		for class := range bounds {
			add(l, blue, class, 0, 1)
		}
		for _, class := range []state.AuditClass{state.AuditAnonymous, state.AuditRefused, state.AuditSession, state.AuditAccess, state.AuditChange} {
			settle()
			if records, _ := w.stored(blue, class); len(records) != 1 {
				t.Fatalf("other classes pushed out the record of %s", class)
			}
			limit, sent := bounds[class], 0
			for ; sent <= limit.stored; sent += limit.queued {
				add(l, blue, class, sent, limit.queued)
				settle()
			}
			records, _ := w.stored(blue, class)
			if len(records) != limit.stored || records[0].Object != fmt.Sprint(sent-limit.stored) {
				t.Errorf("%s: %d records from %s on, want the newest %d of %d", class, len(records), records[0].Object, limit.stored, sent)
			}
		}
		if l.List(green, Filter{}).Total != 1 {
			t.Error("another tenant's record is gone")
		}
	})
}

func TestDeletedNamesAreKeptAndFound(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		const single = 2000
		add(l, blue, state.AuditDeletion, 0, single)
		names := make([]string, KeepDeleted-single)
		for i := range names {
			names[i] = fmt.Sprint("db-", len(names)-i)
		}
		l.Add(Record{Tenant: blue, Class: state.AuditDeletion, Objects: names})
		settle()
		if records, _ := w.stored(blue, state.AuditDeletion); len(records) != single+len(names)/namesPerRecord {
			t.Errorf("%d records are stored", len(records))
		}
		if found := l.List(blue, Filter{Search: "DB-7"}).Entries; found[0].Object != "db-7" || !strings.Contains(w.output.String(), ",db-7,") {
			t.Errorf("found %s, or the controller's log lacks the name", found[0].Object)
		}
		l.Add(Record{Tenant: blue, Class: state.AuditDeletion, Objects: names[:50]})
		settle()
		if records, _ := w.stored(blue, state.AuditDeletion); records[0].Object != "50" {
			t.Errorf("after 50 more names, the oldest is %s", records[0].Object)
		}
	})
}

func TestBurstIsCountedAndNotStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		w.during = func() { add(l, "", state.AuditAnonymous, 500, 13) }
		add(l, "", state.AuditAnonymous, 0, 500)
		add(l, blue, state.AuditRefused, 0, 500)
		if w.updates.Load() != 0 {
			t.Error("Add wrote to the store")
		}
		settle()
		settle()
		if records, requests := w.stored("", state.AuditAnonymous); len(records) != 20 || requests != 513 {
			t.Errorf("%d records stand for %d requests, want 20 for 513", len(records), requests)
		}
		add(l, "", state.AuditAnonymous, 513, 1)
		logged := w.output.String()
		if tenants, all := strings.Count(logged, "tenant=blue"), strings.Count(logged, "\n"); tenants != 500 || all != 601 {
			t.Errorf("logged %d authenticated and %d anonymous requests, want 500 and 101", tenants, all-tenants)
		}
		if !strings.HasSuffix(logged, "object=513 omitted=413\n") {
			t.Errorf("the log ends with %q", logged[len(logged)-60:])
		}
	})
}

func TestFullStoreDelaysRecords(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		w.full.Store(true)
		add(l, blue, state.AuditChange, 0, 3)
		settle()
		settle()
		if total := l.List(blue, Filter{}).Total; total != 3 || strings.Count(w.output.String(), "cannot store") != 1 {
			t.Errorf("%d records are listed, and the log has\n%s", total, &w.output)
		}
		w.full.Store(false)
		settle()
		if records, _ := w.stored(blue, state.AuditChange); len(records) != 3 || l.List(blue, Filter{}).Total != 3 {
			t.Errorf("stored %v", records)
		}
	})
}

func TestControllersShareTheLogAndFlushWhenTheyStop(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		// by a controller whose clock is years ahead
		ahead := uuid.Must(uuid.NewV7())
		ahead[0]++
		w.must(func(tx store.Tx) error {
			return state.Audit.Put(tx, Record{ID: ahead.String(), Tenant: blue, Class: state.AuditChange, Object: "ahead"})
		})
		one := New(w, nil)
		other, stop := w.start()
		defer one.Start(t.Context())()
		add(one, blue, state.AuditChange, 0, 600)
		add(other, blue, state.AuditChange, 0, 600)
		settle()
		add(other, blue, state.AuditAccess, 0, 1)
		stop()
		page := one.List(blue, Filter{})
		if page.Total != KeepSuccessful+1 || page.Entries[0].Class != state.AuditAccess || one.List(blue, Filter{Search: "ahead"}).Total != 0 {
			t.Errorf("%d records, and the newest is %+v", page.Total, page.Entries[0])
		}
	})
}

func TestRecordsOfDeletedTenantAreRemoved(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		add(l, blue, state.AuditChange, 0, 2*perTransaction)
		settle()
		w.must(func(tx store.Tx) error { return state.Tenants.Delete(tx, blue) })
		l.Add(Record{Tenant: blue, Class: state.AuditChange, Operation: "delete-tenant"})
		settle()
		if left := slices.Collect(state.Audit.All(w.Latest())); len(left) != 1 || left[0].Tenant != "" {
			t.Errorf("%d records are left, want only the deletion, as the cluster's", len(left))
		}
	})
}

func TestListPagesAndFilters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		add(l, blue, state.AuditChange, 0, 10)
		l.Add(Record{Tenant: green, Class: state.AuditRefused, User: "Ann", Result: "refused", Object: strings.Repeat("é", 500)})
		settle()
		add(l, blue, state.AuditAccess, 10, 2) // still queued
		var got []string
		for filter := (Filter{Limit: 2}); ; {
			page := l.List(blue, filter)
			for _, entry := range page.Entries {
				got = append(got, entry.Object)
			}
			if filter.After = page.Next; page.Next == "" || page.Total != 12 {
				break
			}
		}
		if want := "11 10 9 8 7 6 5 4 3 2 1 0"; strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
		for filter, want := range map[Filter]int{
			{}: 13, {User: "Ann"}: 1, {User: "An"}: 0, {Result: "refused"}: 1, {Search: "GREEN ann"}: 1, {Search: "blue ann"}: 0,
			{Search: strings.Repeat("é", maxName) + "…"}: 1,
		} {
			if page := l.List(state.Operator, filter); page.Total != want || len(page.Entries) != want {
				t.Errorf("%+v selects %d records, want %d", filter, page.Total, want)
			}
		}
	})
}

func TestRepeatedRequestsAreStoredOnceAnHour(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		l, _ := w.start()
		for hour := 1; hour <= 2; hour++ {
			for range 3 {
				for _, user := range []string{"ann", "bob"} {
					l.AddRepeating(Record{Tenant: blue, Class: state.AuditChange, User: user, Operation: "forward"})
				}
			}
			time.Sleep(repeatEvery)
			records, _ := w.stored(blue, state.AuditChange)
			if logged := strings.Count(w.output.String(), "forward"); len(records) != 2*hour || logged != 6*hour {
				t.Errorf("hour %d: %d are stored and %d logged", hour, len(records), logged)
			}
		}
	})
}
