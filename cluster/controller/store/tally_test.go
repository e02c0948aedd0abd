package store_test

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestTallyFollowsRows(t *testing.T) {
	table := store.NewTable("tallied", func(t tenant) string { return t.ID }, store.Index[tenant]{
		Name:  "name",
		Keys:  func(t tenant) []string { return []string{t.Name} },
		Weigh: func(_ tenant, size int64) store.Tally { return store.Tally{Rows: 1, Bytes: size} },
	})
	memory := memstore.New()
	open := func() *store.DB {
		db, err := memory.Open(t.Context(), store.Schema{Tables: []store.AnyTable{table}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		return db
	}
	check := func(where string, r store.Reader, a, b int) {
		t.Helper()
		one := store.Tally{Rows: 1, Bytes: int64(len(`{"id":"1","name":"a"}`))}
		for name, rows := range map[string]int{"a": a, "b": b} {
			if got := table.Tally(r, "name", name); got != one.Times(rows) {
				t.Errorf("%s: %s has %+v, want %+v", where, name, got, one.Times(rows))
			}
		}
	}
	db := open()
	_, first := db.Update(t.Context(), func(tx store.Tx) error {
		return errors.Join(table.Put(tx, tenant{"1", "a"}), table.Put(tx, tenant{"2", "a"}), table.Put(tx, tenant{"3", "a"}))
	})
	before := db.Latest()
	_, second := db.Update(t.Context(), func(tx store.Tx) error {
		err := errors.Join(table.Put(tx, tenant{"1", "b"}), table.Delete(tx, "2"))
		check("in the transaction", tx, 1, 1)
		return err
	})
	if err := errors.Join(first, second); err != nil {
		t.Fatal(err)
	}
	check("in an older snapshot", before, 3, 0)
	check("after the commit", db.Latest(), 1, 1)
	check("after opening the store again", open().Latest(), 1, 1)
}
