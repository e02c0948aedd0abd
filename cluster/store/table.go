package store

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Table is a typed table with rows of type T, stored as JSON and ordered by key. It contains no
// rows: it gives access to them in any store that was opened with it. Make it once, as a package
// variable or a field.
//
// All readers share the rows. Never modify what a slice, map or pointer in a row from Get, All,
// By or Changes refers to: copy it first. Create and Put keep what JSON keeps of a row, so
// fields without JSON are not stored. Unknown fields in stored rows are ignored.
//
// It is a programming error, and panics, to use a table with a store that was not opened with it,
// or an index that the table does not have.
type Table[T any] struct {
	def    *tableDef
	key    func(T) string
	copier func() copier
}

// Index finds rows by something other than their key. Keys returns the values under which a row is
// found: none, one or several. It must depend only on the row. Indexes exist in memory only, so a
// new one needs no migration.
type Index[T any] struct {
	Name string
	Keys func(T) []string
	// Weigh, if set, keeps a running total for each value of the index: see [Table.Tally]. It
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

// tableDef is a table without its type, for the engine.
type tableDef struct {
	name    string
	decode  func([]byte) (any, error)
	key     func(any) string
	indexes []indexDef

	projected bool // see Project
}

type indexDef struct {
	name  string
	keys  func(any) []string
	weigh func(any, int64) Tally // nil if the index keeps no totals
	lists bool                   // it has entries
}

// AnyTable is a *Table of any row type, for the list in [Schema].
type AnyTable interface {
	Name() string
	definition() *tableDef
}

var tableName = lazyregexp.New(`^[a-z][a-z0-9-]{0,62}$`)

// NewTable describes a table. The name has lower-case letters, digits and hyphens and begins with a
// letter; otherwise NewTable panics. key returns a row's key, which must not be empty, is valid
// UTF-8, and has at most [MaxKeyBytes].
func NewTable[T any](name string, key func(T) string, indexes ...Index[T]) *Table[T] {
	if !tableName.MatchString(name) {
		panic(fmt.Sprintf("store: table name %q: use 1 to 63 lower-case letters, digits and hyphens, a letter first", name))
	}
	def := &tableDef{
		name: name,
		key:  func(v any) string { return key(*v.(*T)) },
		decode: func(b []byte) (any, error) {
			v := new(T)
			return v, json.Unmarshal(b, v)
		},
	}
	for _, ix := range indexes {
		index := indexDef{name: ix.Name, lists: !ix.TotalsOnly, keys: func(v any) []string { return ix.Keys(*v.(*T)) }}
		if ix.Weigh != nil {
			index.weigh = func(v any, size int64) Tally { return ix.Weigh(*v.(*T), size) }
		}
		def.indexes = append(def.indexes, index)
	}
	return &Table[T]{def: def, key: key, copier: sync.OnceValue(func() copier { return copierOf(reflect.TypeFor[T]()) })}
}

// Name of the table.
func (t *Table[T]) Name() string { return t.def.name }

// KeyOf returns the key of a row.
func (t *Table[T]) KeyOf(row T) string { return t.key(row) }

func (t *Table[T]) definition() *tableDef { return t.def }

func (t *Table[T]) value(r *row) T { return *r.value.(*T) }

// Get returns the row with a key, or an error that wraps ErrNotFound. In a transaction, the row or
// its absence is protected until the commit.
func (t *Table[T]) Get(r Reader, key string) (T, error) {
	found := r.find(t.def, key)
	if found == nil {
		var none T
		return none, &noRow{t.def.name, key}
	}
	return t.value(found), nil
}

// Peek is Get without a copy of the row, for large rows on hot paths. It returns nil if there is
// none. Never modify the row.
func (t *Table[T]) Peek(r Reader, key string) *T { return pointer[T](r.find(t.def, key)) }

func pointer[T any](r *row) *T {
	if r == nil {
		return nil
	}
	return r.value.(*T)
}

// Has says whether a row exists. In a transaction it protects the row like Get.
func (t *Table[T]) Has(r Reader, key string) bool {
	return r.find(t.def, key) != nil
}

// Size returns the stored bytes of a row; 0 if there is none. It protects the row like Get.
func (t *Table[T]) Size(r Reader, key string) int64 {
	if found := r.find(t.def, key); found != nil {
		return found.size
	}
	return 0
}

// All yields all rows in order of their keys, as they were when the loop began.
func (t *Table[T]) All(r Reader) iter.Seq[T] {
	return func(yield func(T) bool) {
		r.scan(t.def).all(func(found *row) bool { return yield(t.value(found)) })
	}
}

// Last returns the row with the greatest key; false if there is none. It does not protect the row:
// another transaction may add a greater one.
func (t *Table[T]) Last(r Reader) (last T, ok bool) {
	found := r.last(t.def)
	if found == nil {
		return last, false
	}
	return t.value(found), true
}

// By yields the rows with a value in an index, in order of their keys, as they were when the loop
// began.
func (t *Table[T]) By(r Reader, index, value string) iter.Seq[T] {
	n := t.def.index(index)
	return func(yield func(T) bool) {
		r.scan(t.def).lookup(term{n, value}, func(found *row) bool { return yield(t.value(found)) })
	}
}

// Backward yields the rows whose keys are less than before, in descending order of keys. An empty
// before starts at the last row.
func (t *Table[T]) Backward(r Reader, before string) iter.Seq[T] {
	end := cmp.Or(before, afterAllKeys)
	return func(yield func(T) bool) {
		r.scan(t.def).allBefore(end, func(found *row) bool { return yield(t.value(found)) })
	}
}

// BackwardBy is Backward for the rows with a value in an index.
func (t *Table[T]) BackwardBy(r Reader, index, value, before string) iter.Seq[T] {
	n, end := t.def.index(index), cmp.Or(before, afterAllKeys)
	return func(yield func(T) bool) {
		r.scan(t.def).lookupBefore(term{n, value}, end, func(found *row) bool { return yield(t.value(found)) })
	}
}

// afterAllKeys is greater than any valid UTF-8.
const afterAllKeys = "\xff"

// Tally returns the total weight of the rows with a value in an index, without reading them. It is
// zero for an index without Weigh. Like By, it protects no row.
func (t *Table[T]) Tally(r Reader, index, value string) Tally {
	tallies := r.scan(t.def).tallies[t.def.index(index)]
	if tallies == nil {
		return Tally{}
	}
	total, _ := tallies.Get(value)
	return total
}

// Tallies yields each value of an index that has rows, with its total. It yields nothing for an
// index without Weigh.
func (t *Table[T]) Tallies(r Reader, index string) iter.Seq2[string, Tally] {
	return func(yield func(string, Tally) bool) {
		if tallies := r.scan(t.def).tallies[t.def.index(index)]; tallies != nil {
			tallies.Scan(yield)
		}
	}
}

// Len is the number of rows.
func (t *Table[T]) Len(r Reader) int { return r.scan(t.def).rows.Len() }

// Create adds a row. The error wraps ErrExists if its key is taken.
func (t *Table[T]) Create(tx Tx, v T) error {
	if key := t.key(v); t.Has(tx, key) {
		return fmt.Errorf("%s %q: %w", t.def.name, key, ErrExists)
	}
	return t.Put(tx, v)
}

// Put adds or replaces a row. If somebody else changed the row after this transaction's snapshot,
// the transaction runs again.
func (t *Table[T]) Put(tx Tx, v T) error {
	key := t.key(v)
	b, err := json.Marshal(&v)
	if err != nil {
		return fmt.Errorf("%s %q: cannot encode the row as JSON: %w", t.def.name, key, err)
	}
	if err := checkRow(t.def, key, b); err != nil {
		return err
	}
	copier := t.copier()
	if bytes.Contains(b, []byte(`\ufffd`)) { // it had invalid UTF-8
		copier = copyByJSON
	}
	if copier != nil {
		err = copier(reflect.ValueOf(&v).Elem())
	}
	made, err := t.def.rowOf(key, &v, len(b), err)
	if err != nil {
		return err
	}
	return tx.write(t.def, key, made, b)
}

// Delete removes the row with a key. The error wraps ErrNotFound if there is none.
func (t *Table[T]) Delete(tx Tx, key string) error {
	if !t.Has(tx, key) {
		return &noRow{t.def.name, key}
	}
	return tx.write(t.def, key, nil, nil)
}

// row decodes a stored row.
func (d *tableDef) row(key string, b []byte) (*row, error) {
	v, err := d.decode(b)
	return d.rowOf(key, v, len(b), err)
}

// rowOf makes a row of a value, unless reading that failed. It computes the index values once, so
// that the row leaves an index by the same values.
func (d *tableDef) rowOf(key string, v any, size int, err error) (*row, error) {
	if err != nil {
		return nil, fmt.Errorf("%s %q: cannot read the stored row: %w", d.name, key, err)
	}
	if k := d.key(v); k != key {
		return nil, fmt.Errorf("%s %q: the row read back from JSON has another key, %q", d.name, key, k)
	}
	terms := make([]term, 0, 16)
	for i, ix := range d.indexes {
		for _, value := range ix.keys(v) {
			if t := (term{i, value}); !slices.Contains(terms, t) {
				terms = append(terms, t)
			}
		}
	}
	return &row{key: key, value: v, size: int64(size), terms: slices.Clone(terms)}, nil
}

func (d *tableDef) index(name string) int {
	for i, ix := range d.indexes {
		if ix.name == name {
			return i
		}
	}
	panic(fmt.Sprintf("store: table %s has no index %q", d.name, name))
}
