package store

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidwall/btree"
)

// row is immutable, apart from its cached projection. It has its values for each index.
type row struct {
	key      string
	value    any
	size     int64 // as stored
	revision Revision
	indexed  [][]string

	projection atomic.Value // see Projection
}

// entry is a row under one of its values in an index.
type entry struct {
	value string
	row   *row
}

func entryLess(a, b entry) bool {
	if c := strings.Compare(a.value, b.value); c != 0 {
		return c < 0
	}
	return a.row.key < b.row.key
}

// tableImage is a table with its indexes at one revision. Once published it is only read and
// cloned.
type tableImage struct {
	def     *tableDef
	rows    *btree.Map[string, *row]
	indexes []*btree.BTreeG[entry]
	tallies []*btree.Map[string, Tally] // by index; nil for one that keeps no totals
}

// degree is small, because a commit copies the nodes on the way to a row, in the table and in each
// index.
const degree = 8

// first sorts before all rows with an index value.
var first = new(row)

func newTableImage(d *tableDef) *tableImage {
	t := &tableImage{def: d, rows: btree.NewMap[string, *row](degree)}
	t.tallies = make([]*btree.Map[string, Tally], len(d.indexes))
	for i, ix := range d.indexes {
		if ix.weigh != nil {
			t.tallies[i] = btree.NewMap[string, Tally](degree)
		}
		t.indexes = append(t.indexes, btree.NewBTreeGOptions(entryLess, btree.Options{Degree: degree, NoLocks: true}))
	}
	return t
}

// clone makes a copy in constant time. It writes to the source's ownership mark, so callers clone a
// shared image under the engine's lock. Readers never look at the mark.
func (t *tableImage) clone() *tableImage {
	c := &tableImage{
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

func (t *tableImage) get(key string) *row {
	r, _ := t.rows.Get(key)
	return r
}

// last is the row with the greatest key; nil if there is none.
func (t *tableImage) last() *row {
	_, r, _ := t.rows.Max()
	return r
}

func (t *tableImage) lookup(index int, value string, yield func(*row) bool) {
	t.indexes[index].Ascend(entry{value, first}, func(e entry) bool {
		return e.value == value && yield(e.row)
	})
}

// set replaces the row with a key and returns the old one; nil removes the row.
func (t *tableImage) set(key string, r *row) (before *row) {
	if r == nil {
		before, _ = t.rows.Delete(key)
	} else {
		before, _ = t.rows.Set(key, r)
	}
	if before != nil {
		t.count(before, -1)
		for i, values := range before.indexed {
			for _, v := range values {
				// an entry that stays is replaced in its place
				if r == nil || !slices.Contains(r.indexed[i], v) {
					t.indexes[i].Delete(entry{v, before})
				}
			}
		}
	}
	if r != nil {
		t.count(r, 1)
		for i, values := range r.indexed {
			for _, v := range values {
				t.indexes[i].Set(entry{v, r})
			}
		}
	}
	return before
}

// count adds a row to the totals of its index values, or subtracts it if sign is -1.
func (t *tableImage) count(r *row, sign int) {
	for i, tallies := range t.tallies {
		if tallies == nil {
			continue
		}
		weight := t.def.indexes[i].weigh(r.value, r.size).Times(sign)
		for _, value := range r.indexed[i] {
			total, _ := tallies.Get(value)
			if total = total.Plus(weight); total == (Tally{}) {
				tallies.Delete(value)
			} else {
				tallies.Set(value, total)
			}
		}
	}
}

// image is all tables at one revision.
type image struct {
	revision Revision
	tables   []*tableImage
}
