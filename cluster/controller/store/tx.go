package store

import (
	"errors"
	"slices"
)

// rowID names a row of a DB.
type rowID struct {
	table *Untyped
	key   string
}

func (id rowID) path() string { return path(id.table.name, id.key) }

// transaction is one attempt of an Update: a snapshot, the revisions of the rows that it depends
// on, and its writes.
type transaction struct {
	db      *DB
	base    *image
	seen    map[rowID]Revision
	writes  []write
	at      map[rowID]int // position in writes
	written []*Untyped
	// tables that it wrote to and then read as a whole, as it sees them
	own  map[*Untyped]tableImage
	over bool
}

var errOver = errors.New("store: transaction used after its function returned")

func newTransaction(db *DB) *transaction {
	return &transaction{db: db, base: db.current.Load(), seen: map[rowID]Revision{}, at: map[rowID]int{}, own: map[*Untyped]tableImage{}}
}

func (tx *transaction) Revision() Revision { return tx.base.revision }

func (tx *transaction) Operations() int { return len(tx.seen) }

// find returns a row, and records that the transaction depends on the row or its absence.
func (tx *transaction) find(d *Untyped, key string) *row {
	id := rowID{d, key}
	if i, ok := tx.at[id]; ok {
		return tx.writes[i].row
	}
	found := tx.base.tables[tx.db.number(d)].get(key)
	if _, ok := tx.seen[id]; !ok && !tx.over {
		tx.seen[id] = 0
		if found != nil {
			tx.seen[id] = found.revision
		}
	}
	return found
}

// scan returns the table as the transaction sees it now. Only a transaction that has written to a
// table and then reads all of it needs its own copy. A loop over the returned table does not see
// later writes.
func (tx *transaction) scan(d *Untyped) tableImage {
	if own := tx.own[d]; own != nil {
		return own.clone()
	}
	base := tx.base.tables[tx.db.number(d)]
	if !slices.Contains(tx.written, d) {
		return base
	}
	tx.db.mu.Lock()
	own := base.clone()
	tx.db.mu.Unlock()
	for _, w := range tx.writes {
		if w.table == d {
			own.set(w.key, w.row)
		}
	}
	tx.own[d] = own
	return own.clone()
}

// last returns the row with the greatest key. It does not copy the table, because a log reads its
// last row before every write.
func (tx *transaction) last(d *Untyped) *row {
	if len(tx.writes) > MaxOperations { // a dry run, for which the loop would be quadratic
		return tx.scan(d).last()
	}
	last := tx.base.tables[tx.db.number(d)].last()
	for _, w := range tx.writes {
		switch {
		case w.table != d:
		case w.row == nil:
			return tx.scan(d).last()
		case last == nil || w.key >= last.key:
			last = w.row
		}
	}
	return last
}

func (tx *transaction) write(d *Untyped, key string, r *row, raw []byte) error {
	if tx.over {
		return errOver
	}
	tx.find(d, key)
	id := rowID{d, key}
	w := write{d, key, r, raw}
	if own := tx.own[d]; own != nil {
		own.set(key, r)
	}
	if i, ok := tx.at[id]; ok {
		tx.writes[i] = w
		return nil
	}
	if !slices.Contains(tx.written, d) {
		tx.written = append(tx.written, d)
	}
	tx.at[id] = len(tx.writes)
	tx.writes = append(tx.writes, w)
	return nil
}

// commit returns the transaction for the backend. It drops rows that were both created and deleted
// in it.
func (tx *transaction) commit() RawTx {
	c := RawTx{Compares: make([]Compare, 0, len(tx.seen)), Writes: make([]RawRow, 0, len(tx.writes))}
	for id, revision := range tx.seen {
		c.Compares = append(c.Compares, Compare{id.path(), revision})
	}
	kept := tx.writes[:0]
	for _, w := range tx.writes {
		id := rowID{w.table, w.key}
		if w.row == nil && tx.seen[id] == 0 {
			delete(tx.at, id)
			continue
		}
		tx.at[id] = len(kept)
		kept = append(kept, w)
		c.Writes = append(c.Writes, RawRow{Path: id.path(), Value: w.raw})
	}
	tx.writes = kept
	return c
}
