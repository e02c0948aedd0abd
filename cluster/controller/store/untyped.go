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

// Untyped is a [Table] without its row type, for code that serves all tables. Its rows are pointers
// to the row type, which all readers share. See Table for what the methods promise.
type Untyped struct {
	name    string
	rowType reflect.Type
	key     func(row any) string
	indexes []indexDef
	copier  func() copier

	projected bool // see Project
}

type indexDef struct {
	name  string
	keys  func(row any) []string
	weigh func(row any, size int64) Tally // nil if the index keeps no totals
	lists bool                            // it has entries
}

var tableName = lazyregexp.New(`^[a-z][a-z0-9-]{0,62}$`)

func newUntyped(name string, rowType reflect.Type, key func(any) string) *Untyped {
	if !tableName.MatchString(name) {
		panic(fmt.Sprintf("store: table name %q: use 1 to 63 lower-case letters, digits and hyphens, a letter first", name))
	}
	return &Untyped{name: name, rowType: rowType, key: key, copier: sync.OnceValue(func() copier { return copierOf(rowType) })}
}

// Name returns the name of the table.
func (t *Untyped) Name() string { return t.name }

// RowType returns the type that rows point to.
func (t *Untyped) RowType() reflect.Type { return t.rowType }

// Peek returns the row with a key, or nil.
func (t *Untyped) Peek(r Reader, key string) any { return valueOf(r.find(t, key)) }

func valueOf(r *row) any {
	if r == nil {
		return nil
	}
	return r.value
}

// Has reports whether a row exists.
func (t *Untyped) Has(r Reader, key string) bool { return r.find(t, key) != nil }

// Size returns the stored bytes of a row, or 0 if there is none.
func (t *Untyped) Size(r Reader, key string) int64 {
	if found := r.find(t, key); found != nil {
		return found.size
	}
	return 0
}

// Len returns the number of rows.
func (t *Untyped) Len(r Reader) int { return r.scan(t).len() }

// All yields all rows.
func (t *Untyped) All(r Reader) iter.Seq[any] { return t.all(r).pointers }

// By yields the rows with a value in an index.
func (t *Untyped) By(r Reader, index, value string) iter.Seq[any] {
	return t.by(r, index, value).pointers
}

// selection is a range of a table's rows. Nothing is read until each is called.
type selection struct {
	reader  Reader
	table   *Untyped
	indexed bool // only the rows with the term
	term    term
	before  string // if not empty, only the rows with smaller keys, in descending order
}

func (t *Untyped) all(r Reader) selection { return selection{reader: r, table: t} }

func (t *Untyped) by(r Reader, index, value string) selection {
	return selection{reader: r, table: t, indexed: true, term: term{t.index(index), value}}
}

// afterAllKeys is greater than any valid UTF-8.
const afterAllKeys = "\xff"

func (s selection) backward(before string) selection {
	s.before = cmp.Or(before, afterAllKeys)
	return s
}

func (s selection) each(yield func(*row) bool) { s.reader.scan(s.table).each(s, yield) }

func (s selection) pointers(yield func(any) bool) {
	s.each(func(found *row) bool { return yield(found.value) })
}

// Tally returns the total weight of the rows with a value in an index.
func (t *Untyped) Tally(r Reader, index, value string) Tally {
	return r.scan(t).tally(term{t.index(index), value})
}

// Tallies yields each value of an index that has rows, with its total.
func (t *Untyped) Tallies(r Reader, index string) iter.Seq2[string, Tally] {
	return func(yield func(string, Tally) bool) { r.scan(t).eachTally(t.index(index), yield) }
}

// EachChange calls yield with each row of the table that a commit changed, before and after the
// commit, until yield returns false. A row that did not exist is nil.
func (t *Untyped) EachChange(commit Commit, yield func(key string, before, after any) bool) {
	for _, c := range commit.Changes {
		if c.Table == t.name && !yield(c.Key, valueOf(c.before), valueOf(c.after)) {
			return
		}
	}
}

// Create adds a row. The caller must not modify it afterwards.
func (t *Untyped) Create(tx Tx, row any) error {
	if key := t.key(row); t.Has(tx, key) {
		return fmt.Errorf("%s %q: %w", t.name, key, ErrExists)
	}
	return t.Put(tx, row)
}

// Put adds or replaces a row. The caller must not modify it afterwards.
func (t *Untyped) Put(tx Tx, row any) error {
	key := t.key(row)
	b, err := json.Marshal(row)
	if err != nil {
		return fmt.Errorf("%s %q: cannot encode the row as JSON: %w", t.name, key, err)
	}
	if err := checkRow(t, key, b); err != nil {
		return err
	}
	copier := t.copier()
	if bytes.Contains(b, []byte(`\ufffd`)) { // it had invalid UTF-8
		copier = copyByJSON
	}
	if copier != nil {
		err = copier(reflect.ValueOf(row).Elem())
	}
	made, err := t.rowOf(key, row, len(b), err)
	if err != nil {
		return err
	}
	return tx.write(t, key, made, b)
}

// Delete removes the row with a key.
func (t *Untyped) Delete(tx Tx, key string) error {
	if !t.Has(tx, key) {
		return &noRow{t.name, key}
	}
	return tx.write(t, key, nil, nil)
}

// Decode returns the row with this JSON.
func (t *Untyped) Decode(text []byte) (any, error) {
	row := reflect.New(t.rowType).Interface()
	return row, json.Unmarshal(text, row)
}

// row decodes a stored row.
func (t *Untyped) row(key string, b []byte) (*row, error) {
	v, err := t.Decode(b)
	return t.rowOf(key, v, len(b), err)
}

// rowOf makes a row of a value, unless reading that failed. It computes the index values once, so
// that the row leaves an index by the same values.
func (t *Untyped) rowOf(key string, v any, size int, err error) (*row, error) {
	if err != nil {
		return nil, fmt.Errorf("%s %q: cannot read the stored row: %w", t.name, key, err)
	}
	if k := t.key(v); k != key {
		return nil, fmt.Errorf("%s %q: the row read back from JSON has another key, %q", t.name, key, k)
	}
	terms := make([]term, 0, 16)
	for i, ix := range t.indexes {
		for _, value := range ix.keys(v) {
			if found := (term{i, value}); !slices.Contains(terms, found) {
				terms = append(terms, found)
			}
		}
	}
	return &row{key: key, value: v, size: int64(size), terms: slices.Clone(terms)}, nil
}

func (t *Untyped) index(name string) int {
	for i, ix := range t.indexes {
		if ix.name == name {
			return i
		}
	}
	panic(fmt.Sprintf("store: table %s has no index %q", t.name, name))
}
