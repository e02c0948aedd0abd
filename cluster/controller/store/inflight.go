package store

import (
	"context"
	"hash/maphash"
)

// inflight keeps this process's transactions from losing races against each other. It sends a
// transaction only if its snapshot is still true, and if no transaction in progress writes what it
// depends on, or depends on what it writes. All others run in parallel, so that the backend can
// write them to disk together.
type inflight struct {
	rows map[rowID]*sharing
	// turns make transactions that were refused because of the same row try one after the other.
	turns [64]chan struct{}
	seed  maphash.Seed
	// queued counts, by row, the Updates that hold a turn or wait for one. Later writers of the row
	// queue behind them, or a writer in a loop would starve them.
	queued map[rowID]int
}

// sharing is who uses a row: one writer, or several readers.
type sharing struct {
	writer  *flight
	readers map[*flight]struct{}
}

// flight is a transaction in progress.
type flight struct {
	tx   *transaction
	done chan struct{}
}

// refusal says what to wait for. With a nil channel there is only the turn to wait for: the
// snapshot was old, or other Updates are queued for the row.
type refusal struct {
	row  rowID
	done <-chan struct{}
}

func newInflight() inflight {
	in := inflight{rows: map[rowID]*sharing{}, seed: maphash.MakeSeed(), queued: map[rowID]int{}}
	for i := range in.turns {
		in.turns[i] = make(chan struct{}, 1)
	}
	return in
}

// admit admits a transaction, or says why not. The first refusal queues its Update.
func (db *DB) admit(tx *transaction, t *turn) (*flight, refusal) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if r, refused := db.refuse(tx, t); refused {
		if t.row == nil {
			t.row = &r.row
			db.inflight.queued[r.row]++
		}
		return nil, r
	}
	f := &flight{tx, make(chan struct{})}
	for id := range tx.seen {
		_, writes := tx.at[id]
		db.inflight.add(id, f, writes)
	}
	return f, refusal{}
}

// refuse reports whether a transaction must wait or run again. The caller holds db.mu.
func (db *DB) refuse(tx *transaction, t *turn) (refusal, bool) {
	current := db.current.Load()
	for id, revision := range tx.seen {
		var now Revision
		if r := current.tables[db.numbers[id.table]].get(id.key); r != nil {
			now = r.revision
		}
		_, writes := tx.at[id]
		if done := db.inflight.blocks(id, writes); done != nil {
			return refusal{id, done}, true
		}
		if now != revision || writes && t.row == nil && db.inflight.queued[id] > 0 {
			return refusal{id, nil}, true
		}
	}
	return refusal{}, false
}

// land ends a transaction.
func (db *DB) land(f *flight) {
	db.mu.Lock()
	defer db.mu.Unlock()
	for id := range f.tx.seen {
		s := db.inflight.rows[id]
		if s.writer == f {
			s.writer = nil
		}
		delete(s.readers, f)
		if s.writer == nil && len(s.readers) == 0 {
			delete(db.inflight.rows, id)
		}
	}
	close(f.done)
}

func (in *inflight) blocks(id rowID, writes bool) <-chan struct{} {
	s := in.rows[id]
	if s == nil {
		return nil
	}
	if s.writer != nil {
		return s.writer.done
	}
	if writes {
		for f := range s.readers {
			return f.done
		}
	}
	return nil
}

func (in *inflight) add(id rowID, f *flight, writes bool) {
	s := in.rows[id]
	if s == nil {
		s = &sharing{}
		in.rows[id] = s
	}
	if writes {
		s.writer = f
		return
	}
	if s.readers == nil {
		s.readers = map[*flight]struct{}{}
	}
	s.readers[f] = struct{}{}
}

// turn is an Update's place among those refused because of a row.
type turn struct {
	row  *rowID // nil before the first refusal
	held chan struct{}
}

// wait takes a turn, if the Update has none, and then waits until the reason of its refusal is
// gone.
func (t *turn) wait(ctx context.Context, in *inflight, r refusal) error {
	if t.held == nil {
		h := maphash.String(in.seed, r.row.path())
		queue := in.turns[h%uint64(len(in.turns))]
		select {
		case queue <- struct{}{}:
			t.held = queue
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if r.done == nil {
		return nil
	}
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// endTurn removes an Update from its queue.
func (db *DB) endTurn(t *turn) {
	if t.row == nil {
		return
	}
	db.mu.Lock()
	if db.inflight.queued[*t.row]--; db.inflight.queued[*t.row] == 0 {
		delete(db.inflight.queued, *t.row)
	}
	db.mu.Unlock()
	if t.held != nil {
		<-t.held
	}
}
