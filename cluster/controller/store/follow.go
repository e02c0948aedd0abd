package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// write is one decoded row of a transaction; a nil row deletes.
type write struct {
	table *Untyped
	key   string
	row   *row
	raw   []byte
}

// follow keeps the image up to date until the store closes.
func (db *DB) follow() {
	for delay := 10 * time.Millisecond; ; {
		err := db.backend.Follow(db.ctx, db.current.Load().revision, db.deliver)
		if db.ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrCompacted) {
			db.log.Warn("store: the backend's history is gone; reading everything again", "after", db.current.Load().revision)
			err = db.reload()
		}
		switch {
		case err == nil:
			delay = 10 * time.Millisecond
			continue
		case !errors.Is(err, ErrUnavailable) && db.ctx.Err() == nil:
			db.log.Error("store: cannot continue", "error", err)
			db.stop(fmt.Errorf("%w after a failure: %w", ErrClosed, err))
			return
		}
		db.log.Warn("store: lost the backend's log; retrying", "error", err, "in", delay)
		wait.Sleep(db.ctx, jitter(delay))
		delay = min(2*delay, 5*time.Second)
	}
}

// deliver applies one transaction of the log.
func (db *DB) deliver(b RawCommit) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	current := db.current.Load()
	if b.Revision <= current.revision {
		return nil // it was applied when our own commit returned
	}
	writes, mine := db.pending[b.Revision]
	if !mine {
		for _, raw := range b.Rows {
			if raw.Path == replacingPath {
				return errReplacing
			}
			if raw.Path == schemaPath {
				if _, err := db.schema.known(raw.Value); err != nil {
					return err
				}
				db.fence.Store(int64(b.Revision))
				continue
			}
			w, sent := db.sent(raw)
			if !sent {
				var err error
				if w, err = db.decode(raw); err != nil {
					return err
				}
			}
			writes = append(writes, w)
		}
	}
	next := current.successor()
	db.apply(next, b.Revision, writes)
	db.drain(next)
	db.publish(next)
	return nil
}

// sent finds a row of the log among the writes in progress, because the log is often faster than
// the answer to a commit. That saves decoding it.
func (db *DB) sent(raw RawRow) (write, bool) {
	table, key, _ := splitPath(raw.Path)
	id := rowID{db.names[table], key}
	s := db.inflight.rows[id]
	if s == nil || s.writer == nil {
		return write{}, false
	}
	w := s.writer.tx.writes[s.writer.tx.at[id]]
	return w, bytes.Equal(w.raw, raw.Value)
}

// committed applies the writes of an own commit as soon as everything before it is applied. They
// need no decoding.
func (db *DB) committed(revision Revision, writes []write) {
	db.mu.Lock()
	defer db.mu.Unlock()
	current := db.current.Load()
	if revision <= current.revision {
		return
	}
	db.pending[revision] = writes
	if revision == current.revision+1 {
		next := current.successor()
		db.drain(next)
		db.publish(next)
	}
}

// drain applies waiting commits up to the first gap, and drops those that the log has delivered
// already.
func (db *DB) drain(next *building) {
	for {
		writes, ok := db.pending[next.revision+1]
		if !ok {
			break
		}
		db.apply(next, next.revision+1, writes)
	}
	for r := range db.pending {
		if r <= next.revision {
			delete(db.pending, r)
		}
	}
}

// building is the next image, while transactions are added.
type building struct {
	image
	fresh []bool // tables that were cloned already
}

func (img *image) successor() *building {
	return &building{image{img.revision, slices.Clone(img.tables)}, make([]bool, len(img.tables))}
}

func (db *DB) apply(next *building, revision Revision, writes []write) {
	changes := make([]Change, 0, len(writes))
	for _, w := range writes {
		n := db.numbers[w.table]
		if !next.fresh[n] {
			next.tables[n], next.fresh[n] = next.tables[n].clone(), true
		}
		if w.row != nil {
			w.row.revision = revision
		}
		before := next.tables[n].set(w.key, w.row)
		if before != nil || w.row != nil {
			changes = append(changes, Change{w.table.name, w.key, before, w.row})
		}
	}
	next.revision = revision
	if len(changes) > 0 {
		db.announce(Commit{Revision: revision, Changes: changes})
	}
}

func (db *DB) publish(next *building) {
	db.current.Store(&next.image)
	close(db.advanced)
	db.advanced = make(chan struct{})
	db.wakeWatchers()
}

// reload replaces the image by the backend's present content.
func (db *DB) reload() error {
	rows, revision, err := db.schema.loadMigrated(db.ctx, db.backend)
	if err != nil {
		return err
	}
	img, err := db.imageOf(rows, revision)
	if err != nil {
		return err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	next := &building{*img, make([]bool, len(img.tables))}
	if revision <= db.current.Load().revision {
		return nil
	}
	db.drain(next)
	db.resync(next.revision)
	db.publish(next)
	return nil
}

// await waits until the image has a revision.
func (db *DB) await(ctx context.Context, revision Revision) error {
	for {
		db.mu.Lock()
		reached, advanced := db.current.Load().revision >= revision, db.advanced
		db.mu.Unlock()
		if reached {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitAll waits until the image has a revision, and everything committed by anyone. Others'
// commits arrive with the log. If a lost connection swallows the answer about the log's progress,
// it asks again.
func (db *DB) awaitAll(ctx context.Context, revision Revision) error {
	for {
		now, err := db.backend.Current(ctx)
		if err != nil {
			return db.explain(ctx, fmt.Errorf("ask for the store's revision: %w", err))
		}
		revision = max(revision, now)
		part, cancel := context.WithTimeout(ctx, progressInterval)
		err = db.await(part, revision)
		cancel()
		if err == nil || ctx.Err() != nil {
			return db.explain(ctx, err)
		}
	}
}

// jitter returns a random duration from d/2 to d.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d/2+1)
}
