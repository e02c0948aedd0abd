package state

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Sweep changes rows of whole tables, each in its own transaction, until a deadline or the first
// error. An unfinished sweep is continued by another.
type Sweep struct {
	Store store.Store
	Until time.Time

	Rows       int // changed so far
	Unfinished bool
	Err        error
}

// SweepEdit stores each row for which edit returns true. edit gets a copy, possibly several times.
func SweepEdit[T any](ctx context.Context, s *Sweep, table *store.Table[T], edit func(*T) bool) {
	sweep(ctx, s, table, edit, table.Put)
}

// SweepDelete deletes all rows of a table.
func SweepDelete[T any](ctx context.Context, s *Sweep, table *store.Table[T]) {
	sweep(ctx, s, table, func(*T) bool { return true }, func(tx store.Tx, row T) error { return table.Delete(tx, table.KeyOf(row)) })
}

func sweep[T any](ctx context.Context, s *Sweep, table *store.Table[T], edit func(*T) bool, write func(store.Tx, T) error) {
	for listed := range table.All(s.Store.Latest()) {
		if s.Unfinished {
			return
		}
		if !edit(&listed) {
			continue
		}
		_, err := s.Store.Update(ctx, func(tx store.Tx) error {
			if row, err := table.Get(tx, table.KeyOf(listed)); err == nil && edit(&row) {
				return write(tx, row)
			}
			return nil
		})
		s.Rows, s.Err, s.Unfinished = s.Rows+1, Classify(err), err != nil || time.Now().After(s.Until)
	}
}
