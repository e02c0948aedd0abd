package usecase

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// The use cases that every noun has are functions, so that only those in use are compiled.

// ListRows returns one page of the rows that a scope may read, in order of ids.
func ListRows[T any](ctx context.Context, c *Controller, noun *state.Owned[T], scope string, p Page) ([]T, string, error) {
	return listed(ctx, c, p, noun.KeyOf, func(r store.Reader) []T { return slices.Collect(noun.List(r, scope)) })
}

// FindRow looks a row up by id or name.
func FindRow[T any](ctx context.Context, c *Controller, noun *state.Owned[T], scope, ref string) (row T, err error) {
	err = c.view(ctx, func(r store.Reader) error {
		row, err = noun.Find(r, scope, ref)
		return err
	})
	return row, err
}

// LatestRow returns the row with an id as this controller knows it, or zero if there is none.
func LatestRow[T any](c *Controller, noun *state.Owned[T], id string) T {
	row, _ := noun.Get(c.store.Latest(), id)
	return row
}

// AddRow stores a new row that the caller has validated. The errors are those of noun.Add.
func AddRow[T any](ctx context.Context, c *Controller, noun *state.Owned[T], row T) error {
	err := c.update(ctx, func(tx store.Tx) error { return noun.Add(tx, row) })
	c.noteRefusal(ctx, noun.Meta(row).Tenant, err)
	return err
}

// ChangeRow runs a use case of another package on one row, and returns the changed row. The use
// case must store the row.
func ChangeRow[T any](ctx context.Context, c *Controller, noun *state.Owned[T], scope, ref string, match []Tag, change func(store.Tx, *T) error) (row T, err error) {
	err = c.Transact(ctx, scope, func(tx store.Tx) error {
		if row, err = findOwn(tx, noun, scope, ref, match...); err != nil {
			return err
		}
		return change(tx, &row)
	})
	return row, err
}

// DeleteRow deletes a row at once. A noun whose rows can be in use needs a use case of its own.
func DeleteRow[T any](ctx context.Context, c *Controller, noun *state.Owned[T], scope, ref string, match ...Tag) error {
	return c.update(ctx, func(tx store.Tx) error {
		row, err := findOwn(tx, noun, scope, ref, match...)
		if err != nil {
			return err
		}
		return noun.Remove(tx, row)
	})
}

// findOwn looks up a row that a scope may change, and refuses one that has none of the tags.
func findOwn[T any](r store.Reader, noun *state.Owned[T], scope, ref string, match ...Tag) (T, error) {
	row, err := noun.FindOwn(r, scope, ref)
	if err != nil {
		return row, err
	}
	return row, CheckMatch(noun.Any.Word(), ref, row, match)
}
