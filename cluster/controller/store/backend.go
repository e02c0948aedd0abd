package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
)

// Backend keeps raw rows and a log of transactions. Several engines, also in several processes, may
// share its rows. All methods may be called from several goroutines. Errors of the connection, and
// timeouts, wrap ErrUnavailable.
type Backend interface {
	// Snapshot begins to read all rows as of one revision: that of the last transaction committed
	// by anyone before the call, or a later one.
	Snapshot(ctx context.Context) (Snapshot, error)

	// Commit applies tx, all or nothing, if every compared path still has the given revision. It
	// returns the new revision, exactly one more than the last. Otherwise it returns ErrConflict
	// with a revision at which the comparison failed.
	Commit(ctx context.Context, c RawTx) (Revision, error)

	// Follow delivers the transactions after a revision, complete and in order, until ctx ends, and
	// returns ctx's error. It survives lost connections. A transaction without rows means that
	// nothing else happened up to its revision. If the history after the given revision is gone, it
	// returns ErrCompacted.
	Follow(ctx context.Context, after Revision, deliver func(RawCommit) error) error

	// Current returns the revision of the last transaction committed by anyone before the call.
	// Follow then soon delivers that revision, or a transaction without rows for it.
	Current(ctx context.Context) (Revision, error)

	// Close releases the backend's resources. Nothing may be called afterwards.
	Close() error
}

// Snapshot is all rows as of one revision. The loop reads them as it asks for them, so it needs
// little memory. The context of the call that returned the snapshot must last as long.
type Snapshot struct {
	Revision Revision
	// Rows are in order of their paths, byte by byte; do not modify values. An error comes last.
	// ErrCompacted means that the history at Revision is gone: take another snapshot.
	Rows iter.Seq2[RawRow, error]
}

// loadAttempts bounds how often a compaction may interrupt the reading.
const loadAttempts = 5

// load reads all rows into memory. It starts again if the backend forgets the revision in between.
func load(ctx context.Context, b Backend) ([]RawRow, Revision, error) {
	for range loadAttempts {
		s, err := b.Snapshot(ctx)
		if err != nil {
			return nil, 0, err
		}
		rows, err := s.collect()
		if !errors.Is(err, ErrCompacted) {
			return rows, s.Revision, err
		}
	}
	return nil, 0, fmt.Errorf("history was compacted %d times while the rows were read: %w", loadAttempts, ErrUnavailable)
}

func (s Snapshot) collect() (rows []RawRow, err error) {
	for row, err := range s.Rows {
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// RawRow is a row as the backend keeps it.
type RawRow struct {
	// Path is table/key.
	Path string
	// Value is JSON; in a log, nil means deleted.
	Value []byte
	// Revision of the last change.
	Revision Revision
}

// RawCommit is one transaction in the log.
type RawCommit struct {
	Revision Revision
	Rows     []RawRow
}

// RawTx is a transaction for a backend.
type RawTx struct {
	Compares []Compare
	// Writes are in order, with at most one per path; a nil value deletes.
	Writes []RawRow
}

// Compare requires that a path still has a revision; zero: that it does not exist.
type Compare struct {
	Path     string
	Revision Revision
}

func path(table, key string) string { return table + "/" + key }

func splitPath(p string) (table, key string, ok bool) { return strings.Cut(p, "/") }
