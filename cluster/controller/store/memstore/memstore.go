// Package memstore keeps a store's rows in memory, for tests and for clusters that need not outlive
// their controller. For package store it behaves like etcd: revisions count up by one, and old
// history is forgotten. Start reading at [Open].
package memstore

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// keep is how many transactions the log keeps at least.
const keep = 1024

// Memory holds rows that several engines can share.
type Memory struct {
	mu       sync.Mutex
	rows     map[string]store.RawRow
	revision store.Revision
	log      []store.RawCommit // complete up to revision
	grown    chan struct{}     // closed and replaced by each commit
	leases   []lease           // lease n is at n-1
}

var _ store.Backend = (*backend)(nil)

// New returns an empty Memory.
func New() *Memory {
	return &Memory{rows: map[string]store.RawRow{}, grown: make(chan struct{})}
}

// Open returns a store on a new Memory.
func Open(ctx context.Context, schema store.Schema, log *slog.Logger) (*store.DB, error) {
	return New().Open(ctx, schema, log)
}

// Open returns a store on this Memory. Several can be open at once, like several processes on one
// etcd.
func (m *Memory) Open(ctx context.Context, schema store.Schema, log *slog.Logger) (*store.DB, error) {
	return store.Open(ctx, m.Backend(), schema, log)
}

// Backend gives access to the memory for an engine.
func (m *Memory) Backend() store.Backend { return &backend{m} }

// Compact forgets the log, as etcd does from time to time. An engine that has not followed up to
// now must read everything again.
func (m *Memory) Compact() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.log = nil
}

type backend struct{ m *Memory }

func (b *backend) Snapshot(context.Context) (store.Snapshot, error) {
	b.m.mu.Lock()
	defer b.m.mu.Unlock()
	rows := make([]store.RawRow, 0, len(b.m.rows))
	for _, r := range b.m.rows {
		rows = append(rows, r)
	}
	sorting.Sort(rows, func(x, y store.RawRow) int { return cmp.Compare(x.Path, y.Path) })
	return store.Snapshot{Revision: b.m.revision, Rows: func(yield func(store.RawRow, error) bool) {
		for _, row := range rows {
			if !yield(row, nil) {
				return
			}
		}
	}}, nil
}

func (b *backend) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	m := b.m
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, k := range c.Compares {
		if m.rows[k.Path].Revision != k.Revision {
			return m.revision, store.ErrConflict
		}
	}
	m.revision++
	batch := store.RawCommit{Revision: m.revision}
	for _, w := range c.Writes {
		row := store.RawRow{Path: w.Path, Value: w.Value, Revision: m.revision}
		if w.Value == nil {
			delete(m.rows, w.Path)
		} else {
			m.rows[w.Path] = row
		}
		batch.Rows = append(batch.Rows, row)
	}
	if len(m.log) >= 2*keep {
		m.log = slices.Clone(m.log[keep:])
	}
	m.log = append(m.log, batch)
	close(m.grown)
	m.grown = make(chan struct{})
	return m.revision, nil
}

func (b *backend) Follow(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) error {
	for {
		batches, grown, err := b.m.since(after)
		if err != nil {
			return err
		}
		for _, batch := range batches {
			if err := deliver(batch); err != nil {
				return err
			}
			after = batch.Revision
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// since returns the log after a revision, and a channel that is closed when there is more.
func (m *Memory) since(after store.Revision) ([]store.RawCommit, <-chan struct{}, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	behind := int(m.revision - after)
	if behind > len(m.log) {
		return nil, nil, store.ErrCompacted
	}
	return m.log[len(m.log)-max(behind, 0):], m.grown, nil
}

func (b *backend) Current(context.Context) (store.Revision, error) {
	b.m.mu.Lock()
	defer b.m.mu.Unlock()
	return b.m.revision, nil
}

func (*backend) Close() error { return nil }
