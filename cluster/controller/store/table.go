package store

import (
	"iter"
	"reflect"
)

// Table is a typed table with rows of type T, stored as JSON and ordered by key. It contains no
// rows: it gives access to them in any store that was opened with it. Make it once with [NewTable],
// as a package variable or a field.
//
// All readers share the rows. Never modify what a slice, map or pointer in a row from Get, All,
// By or Changes refers to: copy it first. Create and Put keep what JSON keeps of a row, so
// fields without JSON are not stored. Unknown fields in stored rows are ignored.
//
// It is a programming error, and panics, to use a table with a store that was not opened with it,
// or an index that the table does not have.
//
// The operations are fields, because Go compiles each method of a generic type again in every
// package that uses the type. The logic is in [Untyped].
type Table[T any] struct {
	untyped *Untyped

	// Name returns the name of the table.
	Name func() string
	// KeyOf returns the key of a row.
	KeyOf func(row T) string

	// Get returns the row with a key, or an error that wraps ErrNotFound. In a transaction, the row
	// or its absence is protected until the commit.
	Get func(r Reader, key string) (T, error)
	// Peek is Get without a copy of the row, for large rows on hot paths. It returns nil if there
	// is none. Never modify the row.
	Peek func(r Reader, key string) *T
	// Has reports whether a row exists. It protects the row like Get.
	Has func(r Reader, key string) bool
	// Size returns the stored bytes of a row, or 0 if there is none. It protects the row like Get.
	Size func(r Reader, key string) int64
	// Last returns the row with the greatest key, or false if there is none. It does not protect
	// the row: another transaction may add a greater one.
	Last func(r Reader) (T, bool)
	// Len returns the number of rows.
	Len func(r Reader) int

	// All yields all rows in order of their keys, as they were when the loop began.
	All func(r Reader) iter.Seq[T]
	// By is All for the rows with a value in an index.
	By func(r Reader, index, value string) iter.Seq[T]
	// Backward yields the rows whose keys are less than before, in descending order of keys. An
	// empty before starts at the last row.
	Backward func(r Reader, before string) iter.Seq[T]
	// BackwardBy is Backward for the rows with a value in an index.
	BackwardBy func(r Reader, index, value, before string) iter.Seq[T]

	// Tally returns the total weight of the rows with a value in an index, without reading them. It
	// is zero for an index without Weigh. Like By, it protects no row.
	Tally func(r Reader, index, value string) Tally
	// Tallies yields each value of an index that has rows, with its total. It yields nothing for an
	// index without Weigh.
	Tallies func(r Reader, index string) iter.Seq2[string, Tally]

	// Create adds a row. The error wraps ErrExists if its key is taken.
	Create func(tx Tx, row T) error
	// Put adds or replaces a row. If somebody else changed the row after this transaction's
	// snapshot, the transaction runs again.
	Put func(tx Tx, row T) error
	// Delete removes the row with a key. The error wraps ErrNotFound if there is none.
	Delete func(tx Tx, key string) error

	// Changes yields a commit's changes of this table.
	Changes func(Commit) iter.Seq[RowChange[T]]
	// PeekChanges is Changes without copies: it yields each row before and after the commit, or nil
	// where there is none. Never modify the rows.
	PeekChanges func(Commit) iter.Seq2[*T, *T]
}

// AnyTable is a *Table of any row type.
type AnyTable interface{ Untyped() *Untyped }

// Untyped returns the table without its row type.
func (t *Table[T]) Untyped() *Untyped { return t.untyped }

// RowChange is a change of a row with a known type.
type RowChange[T any] struct {
	Key string
	// Created: the row is new, and Old is the zero value. Deleted: the row is gone, and New is the
	// zero value.
	Created, Deleted bool
	Old, New         T
}

// Index finds rows by something other than their key. Keys returns the values under which a row is
// found: none, one or several. It must depend only on the row. Indexes exist in memory only, so a
// new one needs no migration.
type Index[T any] struct {
	Name string
	Keys func(T) []string
	// Weigh, if set, keeps a running total for each value of the index: see Table.Tally. It
	// returns what a row adds, given the row and its stored size in bytes.
	Weigh func(row T, size int64) Tally
	// TotalsOnly saves the index's entries, so that By finds nothing.
	TotalsOnly bool
}

// Tally is a number of rows and their bytes.
type Tally struct{ Rows, Bytes int64 }

// Plus returns the sum of two tallies.
func (t Tally) Plus(other Tally) Tally { return Tally{t.Rows + other.Rows, t.Bytes + other.Bytes} }

// Times returns n times the tally.
func (t Tally) Times(n int) Tally { return Tally{t.Rows * int64(n), t.Bytes * int64(n)} }

// NewTable describes a table. The name has lower-case letters, digits and hyphens and begins with a
// letter; otherwise NewTable panics. key returns a row's key, which must not be empty, is valid
// UTF-8, and has at most [MaxKeyBytes].
func NewTable[T any](name string, key func(T) string, indexes ...Index[T]) *Table[T] {
	t := newUntyped(name, reflect.TypeFor[T](), func(row any) string { return key(*row.(*T)) })
	for _, ix := range indexes {
		index := indexDef{name: ix.Name, lists: !ix.TotalsOnly, keys: func(row any) []string { return ix.Keys(*row.(*T)) }}
		if ix.Weigh != nil {
			index.weigh = func(row any, size int64) Tally { return ix.Weigh(*row.(*T), size) }
		}
		t.indexes = append(t.indexes, index)
	}
	return &Table[T]{
		untyped: t, KeyOf: key,
		Name: t.Name, Has: t.Has, Size: t.Size, Len: t.Len, Tally: t.Tally, Tallies: t.Tallies, Delete: t.Delete,

		Get: func(r Reader, key string) (row T, err error) {
			if found, ok := t.Peek(r, key).(*T); ok {
				return *found, nil
			}
			return row, &noRow{name, key}
		},
		Peek: func(r Reader, key string) *T {
			row, _ := t.Peek(r, key).(*T)
			return row
		},
		Last: func(r Reader) (row T, ok bool) {
			if found := r.last(t); found != nil {
				return *found.value.(*T), true
			}
			return row, false
		},

		All:      func(r Reader) iter.Seq[T] { return values[T](t.all(r)) },
		By:       func(r Reader, index, value string) iter.Seq[T] { return values[T](t.by(r, index, value)) },
		Backward: func(r Reader, before string) iter.Seq[T] { return values[T](t.all(r).backward(before)) },
		BackwardBy: func(r Reader, index, value, before string) iter.Seq[T] {
			return values[T](t.by(r, index, value).backward(before))
		},

		Create: func(tx Tx, row T) error { return t.Create(tx, &row) },
		Put:    func(tx Tx, row T) error { return t.Put(tx, &row) },

		Changes: func(commit Commit) iter.Seq[RowChange[T]] {
			return func(yield func(RowChange[T]) bool) {
				t.EachChange(commit, func(key string, before, after any) bool {
					change := RowChange[T]{Key: key, Created: before == nil && after != nil, Deleted: after == nil}
					if before != nil {
						change.Old = *before.(*T)
					}
					if after != nil {
						change.New = *after.(*T)
					}
					return yield(change)
				})
			}
		},
		PeekChanges: func(commit Commit) iter.Seq2[*T, *T] {
			return func(yield func(before, after *T) bool) {
				t.EachChange(commit, func(_ string, before, after any) bool {
					old, _ := before.(*T)
					row, _ := after.(*T)
					return yield(old, row)
				})
			}
		},
	}
}

// GetUnprotected returns the row with a key, if there is one. Unlike with Get, a transaction
// neither protects the row nor counts the read as one of its operations.
func GetUnprotected[T any](r Reader, t *Table[T], key string) (row T, ok bool) {
	if found := r.scan(t.untyped).get(key); found != nil {
		return *found.value.(*T), true
	}
	return row, false
}

// values yields copies of the selected rows.
//
//go:noinline
func values[T any](s selection) iter.Seq[T] {
	return func(yield func(T) bool) {
		s.each(func(found *row) bool { return yield(*found.value.(*T)) })
	}
}
