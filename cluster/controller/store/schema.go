package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Schema is what a program knows about a store.
type Schema struct {
	Tables []AnyTable
	// Migrations are numbered 1, 2, 3… in order. Never reuse a number. The store remembers the last
	// applied one. A new store starts with the last and runs none.
	Migrations []Migration
	// Before is called with all rows before migrations change any; nil is nothing to do. If it
	// fails, the store stays as it is.
	Before func(ctx context.Context, s Snapshot) error
	// TimeScale, if above 1, multiplies the timeout for writing a transaction to the store.
	TimeScale float64
}

// Migration changes stored rows from one version of the program to the next. It cannot be undone.
type Migration struct {
	Number int
	Name   string
	// Apply changes the rows. The changes are committed in transactions of at most MaxOperations
	// rows, and the migration's number comes last. A crash in between runs Apply again, so it must
	// not change rows that are migrated already. Unless the backend is [Replicated], no older
	// program may use the store meanwhile.
	Apply func(ctx context.Context, rows *RawTables) error
}

// schemaPath is the row with the number of the schema. No table can have this name, and it sorts
// before the rows of all tables.
const schemaPath = "_/schema"

type schemaRow struct {
	Number int    `json:"number"`
	Name   string `json:"name"`
	// Next is the number that a migration in progress leads to; see [Replicated].
	Next int `json:"next,omitempty"`
}

// SchemaOf reads the number and name of a store's schema from the first row of a snapshot; ok is
// false if there is none.
func SchemaOf(first RawRow) (number int, name string, ok bool) {
	var row schemaRow
	if first.Path != schemaPath || json.Unmarshal(first.Value, &row) != nil {
		return 0, "", false
	}
	return row.Number, row.Name, true
}

func (s Schema) latest() schemaRow {
	if len(s.Migrations) == 0 {
		return schemaRow{}
	}
	last := s.Migrations[len(s.Migrations)-1]
	return schemaRow{Number: last.Number, Name: last.Name}
}

func (s Schema) check() error {
	names := map[string]bool{}
	for _, t := range s.Tables {
		if names[t.Untyped().Name()] {
			return fmt.Errorf("schema: two tables are named %s", t.Untyped().Name())
		}
		names[t.Untyped().Name()] = true
	}
	for i, m := range s.Migrations {
		if m.Number != i+1 {
			return fmt.Errorf("schema: migration %q has number %d where %d is expected", m.Name, m.Number, i+1)
		}
	}
	return nil
}

// known returns an error if the store's schema is newer than ours.
func (s Schema) known(value []byte) (schemaRow, error) {
	var stored schemaRow
	if err := json.Unmarshal(value, &stored); err != nil {
		return stored, fmt.Errorf("cannot read the store's schema number: %w", err)
	}
	if latest := s.latest(); stored.Number > latest.Number {
		return stored, fmt.Errorf("the store has schema %d (%s), and this program knows up to %d; start the newer version: %w",
			stored.Number, stored.Name, latest.Number, ErrNewerSchema)
	} else if stored.Next > latest.Number {
		return stored, fmt.Errorf("the store is being migrated to schema %d, and this program knows up to %d; start the newer version: %w",
			stored.Next, latest.Number, ErrNewerSchema)
	}
	return stored, nil
}

// loadMigrated migrates the rows to the latest schema and loads them. If another process migrates
// at the same time, the one that loses a comparison starts again.
func (s Schema) loadMigrated(ctx context.Context, b Backend) ([]RawRow, Revision, error) {
	for range maxAttempts {
		rows, revision, err := load(ctx, b)
		if err != nil {
			return nil, 0, fmt.Errorf("load the store: %w", err)
		}
		done, err := s.migrate(ctx, b, rows, revision)
		switch {
		case err == nil && done:
			return rows, revision, nil
		case err != nil && (!isConflict(err) || errors.Is(err, errReplacing)):
			return nil, 0, err
		}
	}
	return nil, 0, fmt.Errorf("migrate the store: another process keeps changing it; stop that first: %w", ErrConflict)
}

// migrate reports done if there was nothing to do. Otherwise load the rows again. They were read at
// a revision.
func (s Schema) migrate(ctx context.Context, b Backend, rows []RawRow, read Revision) (done bool, err error) {
	if slices.ContainsFunc(rows, func(r RawRow) bool { return r.Path == replacingPath }) {
		return false, errReplacing
	}
	var stored schemaRow
	var revision Revision
	at := slices.IndexFunc(rows, func(r RawRow) bool { return r.Path == schemaPath })
	switch {
	case at >= 0:
		if stored, err = s.known(rows[at].Value); err != nil {
			return false, err
		}
		revision = rows[at].Revision
	case len(rows) == 0:
		stored = s.latest()
	}
	if at >= 0 && stored.Number == s.latest().Number {
		return true, nil
	}
	announced := stored.Next != 0 && stored.Next == s.latest().Number
	if s.Before != nil && len(rows) > 0 && !announced {
		all := func(yield func(RawRow, error) bool) {
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
		}
		if err := s.Before(ctx, Snapshot{Revision: read, Rows: all}); err != nil {
			return false, fmt.Errorf("prepare the migration of the store to schema %d: %w", s.latest().Number, err)
		}
	}
	raw := newRawTables(rows)
	for _, m := range s.Migrations[stored.Number:] {
		if err := m.Apply(ctx, raw); err != nil {
			return false, fmt.Errorf("migration %d (%s): %w", m.Number, m.Name, err)
		}
	}
	if replicated(b) && !announced && stored.Number < s.latest().Number {
		// The run above was a dry run, so that a failing migration does not stop older programs.
		stored.Next = s.latest().Number
		return false, putSchema(ctx, b, stored, revision)
	}
	for c := range raw.commits() {
		if _, err := b.Commit(ctx, fenced(b, c, revision)); err != nil {
			return false, fmt.Errorf("write migrated rows: %w", err)
		}
	}
	return false, putSchema(ctx, b, s.latest(), revision)
}
