package store

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/tidwall/btree"
)

// row is immutable, apart from its cached projection.
type row struct {
	key      string
	value    any   // a pointer to the table's row type
	size     int64 // as stored
	revision Revision
	terms    []term // in order of their indexes

	projection atomic.Value // see Projection
}

// term is a value under which an index finds a row.
type term struct {
	index int
	value string
}

// has reports whether an index finds the row under a value. A nil row has no terms.
func (r *row) has(t term) bool { return r != nil && slices.Contains(r.terms, t) }

// sortKey is a row's key with a copy of its first bytes, so most comparisons follow no pointer.
type sortKey struct {
	high, low uint64
	text      string
}

func sortKeyOf(key string) sortKey {
	var head [16]byte
	copy(head[:], key)
	return sortKey{binary.BigEndian.Uint64(head[:8]), binary.BigEndian.Uint64(head[8:]), key}
}

func (a sortKey) less(b sortKey) bool {
	switch {
	case a.high != b.high:
		return a.high < b.high
	case a.low != b.low:
		return a.low < b.low
	}
	return a.text < b.text
}

// item is a row in its table.
type item struct {
	key sortKey
	row *row
}

func itemLess(a, b item) bool { return a.key.less(b.key) }

// entry is a row's key in an index, under the hash of a value. It does not point to the row, so a
// change of a row touches only the indexes whose values change.
type entry struct {
	hash uint64
	key  sortKey
}

var valueSeed = maphash.MakeSeed()

func entryOf(value string, key sortKey) entry { return entry{maphash.String(valueSeed, value), key} }

func entryLess(a, b entry) bool {
	if a.hash != b.hash {
		return a.hash < b.hash
	}
	return a.key.less(b.key)
}

// tableImage is a table with its indexes at one revision. Once published it is only read and
// cloned. It is an interface to hide the generic B-trees, which Go would compile again in every
// package that uses a Reader or a DB.
type tableImage interface {
	clone() tableImage
	len() int
	get(key string) *row
	last() *row
	each(of selection, yield func(*row) bool)
	tally(of term) Tally
	eachTally(index int, yield func(value string, total Tally) bool)
	set(key string, r *row) (before *row)
}

// trees implements tableImage.
type trees struct {
	def     *Untyped
	rows    *btree.BTreeG[item]
	indexes []*btree.BTreeG[entry]
	tallies []*btree.Map[string, Tally] // by index; nil for one that keeps no totals
}

// degree is small, because a commit copies the nodes on the way to a row, in the table and in each
// index that changes.
const degree = 6

func newTableImage(d *Untyped) tableImage {
	options := btree.Options{Degree: degree, NoLocks: true}
	t := &trees{def: d, rows: btree.NewBTreeGOptions(itemLess, options)}
	t.tallies = make([]*btree.Map[string, Tally], len(d.indexes))
	for i, ix := range d.indexes {
		if ix.weigh != nil {
			t.tallies[i] = btree.NewMap[string, Tally](degree)
		}
		t.indexes = append(t.indexes, btree.NewBTreeGOptions(entryLess, options))
	}
	return t
}

// clone makes a copy in constant time. It writes to the source's ownership mark, so callers clone a
// shared image under the engine's lock. Readers never look at the mark.
func (t *trees) clone() tableImage {
	c := &trees{
		def:     t.def,
		rows:    t.rows.Copy(),
		indexes: make([]*btree.BTreeG[entry], len(t.indexes)),
		tallies: make([]*btree.Map[string, Tally], len(t.indexes)),
	}
	for i, ix := range t.indexes {
		c.indexes[i] = ix.Copy()
		if t.tallies[i] != nil {
			c.tallies[i] = t.tallies[i].Copy()
		}
	}
	return c
}

func (t *trees) get(key string) *row {
	found, _ := t.rows.Get(item{key: sortKeyOf(key)})
	return found.row
}

func (t *trees) len() int { return t.rows.Len() }

// last is the row with the greatest key; nil if there is none.
func (t *trees) last() *row {
	found, _ := t.rows.Max()
	return found.row
}

func (t *trees) each(of selection, yield func(*row) bool) {
	switch {
	case of.indexed && of.before != "":
		t.lookupBefore(of.term, of.before, yield)
	case of.indexed:
		t.lookup(of.term, yield)
	case of.before != "":
		t.allBefore(of.before, yield)
	default:
		t.all(yield)
	}
}

func (t *trees) tally(of term) (total Tally) {
	if tallies := t.tallies[of.index]; tallies != nil {
		total, _ = tallies.Get(of.value)
	}
	return total
}

func (t *trees) eachTally(index int, yield func(string, Tally) bool) {
	if tallies := t.tallies[index]; tallies != nil {
		tallies.Scan(yield)
	}
}

// all yields the rows in order of their keys.
func (t *trees) all(yield func(*row) bool) {
	t.rows.Scan(func(found item) bool { return yield(found.row) })
}

// allBefore yields the rows whose keys are less than end, in descending order.
func (t *trees) allBefore(end string, yield func(*row) bool) {
	t.rows.Descend(item{key: sortKeyOf(end)}, func(found item) bool { return found.key.text == end || yield(found.row) })
}

// lookup yields the rows with a term, in order of their keys.
func (t *trees) lookup(wanted term, yield func(*row) bool) {
	from := entryOf(wanted.value, sortKey{})
	t.indexes[wanted.index].Ascend(from, func(e entry) bool { return e.hash == from.hash && t.visit(e, wanted, yield) })
}

// lookupBefore is allBefore for the rows with a term.
func (t *trees) lookupBefore(wanted term, end string, yield func(*row) bool) {
	from := entryOf(wanted.value, sortKeyOf(end))
	t.indexes[wanted.index].Descend(from, func(e entry) bool {
		return e.hash == from.hash && (e.key.text == end || t.visit(e, wanted, yield))
	})
}

// visit yields the row of an entry, unless only the hash of its value matches.
func (t *trees) visit(e entry, wanted term, yield func(*row) bool) (more bool) {
	found, _ := t.rows.Get(item{key: e.key})
	return !found.row.has(wanted) || yield(found.row)
}

// set replaces the row with a key and returns the old one; nil removes the row.
func (t *trees) set(key string, r *row) (before *row) {
	var old item
	at := sortKeyOf(key)
	if r == nil {
		old, _ = t.rows.Delete(item{key: at})
	} else {
		old, _ = t.rows.Set(item{at, r})
	}
	if before = old.row; before != nil {
		for _, was := range before.terms {
			if !r.has(was) {
				t.indexes[was.index].Delete(entryOf(was.value, at))
				t.count(was, t.weigh(was, before).Times(-1))
			}
		}
	}
	if r == nil {
		return before
	}
	for _, is := range r.terms {
		growth := t.weigh(is, r)
		if before.has(is) {
			growth = growth.Plus(t.weigh(is, before).Times(-1))
		} else if t.def.indexes[is.index].lists {
			t.indexes[is.index].Set(entryOf(is.value, at))
		}
		t.count(is, growth)
	}
	return before
}

// weigh returns what a row adds to the total of one of its terms.
func (t *trees) weigh(of term, r *row) Tally {
	if weigh := t.def.indexes[of.index].weigh; weigh != nil {
		return weigh(r.value, r.size)
	}
	return Tally{}
}

// count adds to the total of a term.
func (t *trees) count(of term, growth Tally) {
	if growth == (Tally{}) {
		return
	}
	tallies := t.tallies[of.index]
	total, _ := tallies.Get(of.value)
	if total = total.Plus(growth); total == (Tally{}) {
		tallies.Delete(of.value)
	} else {
		tallies.Set(of.value, total)
	}
}

// image is all tables at one revision.
type image struct {
	revision Revision
	tables   []tableImage
}
