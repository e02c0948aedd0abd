package controller

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Resources are the use cases that every noun has.
type Resources[T any] struct {
	c    *Controller
	noun *state.Owned[T]
}

// Of returns the use cases of a noun.
func Of[T any](c *Controller, noun *state.Owned[T]) Resources[T] { return Resources[T]{c, noun} }

// Word is the noun's singular for messages: "SSH key".
func (s Resources[T]) Word() string { return s.noun.Word() }

// Kind is the noun's singular for programs: "ssh-key".
func (s Resources[T]) Kind() string { return s.noun.Kind() }

// Plural is the noun's plural for programs: "ssh-keys".
func (s Resources[T]) Plural() string { return s.noun.Name() }

// List returns one page of what a scope may read, in order of ids.
func (s Resources[T]) List(ctx context.Context, scope string, p Page) ([]T, string, error) {
	id := func(row T) string { return s.noun.Meta(row).ID }
	return listed(ctx, s.c, p, id, func(r store.Reader) []T { return slices.Collect(s.noun.List(r, scope)) })
}

// Get looks a row up by id or name.
func (s Resources[T]) Get(ctx context.Context, scope, ref string) (T, error) {
	return read(ctx, s.c, func(r store.Reader) (T, error) { return s.noun.Find(r, scope, ref) })
}

// Add stores a new row that the caller has validated. The errors are those of [state.Owned.Add].
func (s Resources[T]) Add(ctx context.Context, row T) error {
	err := s.c.update(ctx, func(tx store.Tx) error { return s.noun.Add(tx, row) })
	s.c.noteRefusal(ctx, s.noun.Meta(row).Tenant, err)
	return err
}

// Change runs a use case of another package on one row, and returns the changed row. The use case
// must store the row.
func (s Resources[T]) Change(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *T) error) (row T, err error) {
	err = s.c.Transact(ctx, scope, func(tx store.Tx) error {
		if row, err = findOwn(tx, s.noun, scope, ref, match...); err != nil {
			return err
		}
		return change(tx, &row)
	})
	return row, err
}

// Delete deletes a row at once. A noun whose rows can be in use needs a use case of its own.
func (s Resources[T]) Delete(ctx context.Context, scope, ref string, match ...Tag) error {
	return s.c.update(ctx, func(tx store.Tx) error {
		row, err := findOwn(tx, s.noun, scope, ref, match...)
		if err != nil {
			return err
		}
		return s.noun.Remove(tx, row)
	})
}

// findOwn looks up a row that a scope may change, and refuses one that has none of the tags.
func findOwn[T any](r store.Reader, noun *state.Owned[T], scope, ref string, match ...Tag) (T, error) {
	row, err := noun.FindOwn(r, scope, ref)
	if err != nil {
		return row, err
	}
	return row, checkMatch(noun.Word(), ref, row, match)
}
