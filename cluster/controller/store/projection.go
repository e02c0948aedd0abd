package store

import "iter"

// Projection is a value derived from each row of a table, such as its search text. It is computed
// on first use and kept with that version of the row, so it is never stale, and a scan neither
// copies nor converts rows. All readers share the values: never modify them.
type Projection[T, P any] struct {
	table  *Table[T]
	derive func(T) P
}

// Project declares the projection of a table. Call it for a package variable. derive must depend
// only on the row. Project panics if the table has a projection already.
func Project[T, P any](t *Table[T], derive func(T) P) *Projection[T, P] {
	if t.untyped.projected {
		panic("store: table " + t.untyped.name + " has a projection already")
	}
	t.untyped.projected = true
	return &Projection[T, P]{t, derive}
}

// All is Table.All for the projection.
func (p *Projection[T, P]) All(r Reader) iter.Seq[*P] {
	return func(yield func(*P) bool) {
		p.table.untyped.all(r).each(func(found *row) bool { return yield(p.of(found)) })
	}
}

// By is Table.By for the projection.
func (p *Projection[T, P]) By(r Reader, index, value string) iter.Seq[*P] {
	return func(yield func(*P) bool) {
		p.table.untyped.by(r, index, value).each(func(found *row) bool { return yield(p.of(found)) })
	}
}

func (p *Projection[T, P]) of(r *row) *P {
	if known, ok := r.projection.Load().(*P); ok {
		return known
	}
	derived := p.derive(*r.value.(*T))
	r.projection.Store(&derived) // concurrent readers store equal values
	return &derived
}
