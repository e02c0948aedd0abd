package state

import (
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Operator is the scope that sees everything, and the owner of public rows. Any other scope is the
// id of a tenant.
const Operator = ""

// Meta identifies a row of a noun.
type Meta struct {
	ID     string // the key of the row
	Tenant string // the owner
	Name   string // unique among the owner's rows; may be empty
	// Public rows belong to the operator, and every tenant can read them.
	Public bool
	// Hidden rows are the cluster's own. Nobody lists, finds or watches them through the noun, and
	// they do not count toward the tenant's limits (Noun.Bound).
	Hidden bool
	// Managed rows are created by the cluster on a tenant's behalf, and do not count toward the
	// tenant's limits either.
	Managed bool
}

// visibleTo reports whether a scope may read the row.
func (m Meta) visibleTo(scope string) bool {
	return !m.Hidden && (scope == Operator || scope == m.Tenant || m.Public)
}

// Cascade says what deleting a tenant does to its rows of a noun.
type Cascade int

// A noun must choose one of these.
const (
	DeleteWithTenant Cascade = iota + 1 // the rows are deleted with the tenant
	BlockTenant                         // the tenant cannot be deleted while it has any
)

// Noun declares a kind of resource that tenants own. The first five fields are required.
type Noun[T any] struct {
	Table   string // the stored name, in the plural: "ssh-keys"
	Word    string // the singular, for messages: "SSH key"
	Meta    func(T) Meta
	Bound   Bound // the most that one tenant may store
	Cascade Cascade

	// Disown, if not nil, converts a row to a hidden one without a tenant when the tenant is
	// deleted, so that a loop can still clean up its data.
	Disown func(T) T
	// Shared lets the operator own rows too. A tenant's own name hides a public one.
	Shared bool
	// Indexes are added to ByTenant and ByName.
	Indexes []store.Index[T]
	// Usage is what a row counts against the tenant's quota; nil is nothing.
	Usage func(T) cluster.Usage
	// Size is what a row counts against Bound.Bytes; nil is its size in the store.
	Size func(T) int64
	// Reserved is what a tenant was granted and has no rows for yet; nil is nothing.
	Reserved func(r store.Reader, tenant string) store.Tally
}

// Owned is the table of a noun. Use cases write with Add, Update and Remove, which keep names,
// quota and the tenant's bound. The embedded table's Put checks nothing: it is for the status of a
// row, which must never be refused.
//
// As in [store.Table], the operations are fields. The logic is in [AnyOwned].
type Owned[T any] struct {
	*store.Table[T]
	// Any is the noun without its row type.
	Any *AnyOwned

	// Meta identifies a row.
	Meta func(row T) Meta
	// List yields the rows that a scope may read.
	List func(r store.Reader, scope string) iter.Seq[T]
	// OfCluster yields the rows that the operator owns.
	OfCluster func(r store.Reader) iter.Seq[T]
	// InScope yields the rows of a scope with a value in an index whose values are TENANT/VALUE.
	// For the operator it searches each tenant. Such an index is cheaper to write than one of the
	// value alone, because a tenant's entries are adjacent.
	InScope func(r store.Reader, scope, index, value string) iter.Seq[T]

	// Find returns the row that a scope means by an id or a name, and protects it in a transaction.
	// A row that the scope may not read does not exist (ErrNotFound). For the operator, a name that
	// several tenants use is ErrConflict.
	Find func(r store.Reader, scope, ref string) (T, error)
	// FindOwn is Find for a scope that wants to change the row. ErrPermission: it is public.
	FindOwn func(r store.Reader, scope, ref string) (T, error)

	// Add stores a new row and charges it to its tenant. Errors: ErrNotFound (the tenant),
	// ErrExists (the name), ErrOverQuota (the quota or the bound). After an error the transaction
	// must fail.
	Add func(tx store.Tx, row T) error
	// Update replaces a row on its owner's request. It may change the name, and not the owner. The
	// errors are those of Add, but a row that does not grow is never refused for the bound.
	Update func(tx store.Tx, row T) error
	// Remove deletes a row, and releases its name and its share of the quota.
	Remove func(tx store.Tx, row T) error
}

// nouns are all that were declared. The list is complete once the package is initialized.
var nouns []*AnyOwned

// Nouns lists all nouns.
func Nouns() []*AnyOwned { return slices.Clone(nouns) }

// own declares a noun, which makes it part of the schema, of a tenant's deletion and of watches.
// Call it for a package variable. It panics if a required field is missing.
func own[T any](noun Noun[T]) *Owned[T] {
	if noun.Word == "" || noun.Meta == nil || noun.Cascade == 0 || noun.Bound.Rows <= 0 || noun.Bound.Bytes <= 0 {
		panic("state: noun " + noun.Table + " needs Word, Meta, Bound and Cascade")
	}
	weigh := func(row T, size int64) store.Tally {
		if m := noun.Meta(row); m.Hidden || m.Managed {
			return store.Tally{}
		}
		if noun.Size != nil {
			size = noun.Size(row)
		}
		return store.Tally{Rows: 1, Bytes: size}
	}
	rows := table(noun.Table, func(row T) string { return noun.Meta(row).ID }, append([]store.Index[T]{
		{Name: ByTenant, Keys: func(row T) []string { return noun.Meta(row).ownerKeys() }, Weigh: weigh},
		{Name: ByName, Keys: func(row T) []string { return noun.Meta(row).nameKeys() }},
	}, noun.Indexes...)...)

	o := &AnyOwned{
		rows: rows.Untyped(), word: noun.Word, bound: noun.Bound, cascade: noun.Cascade, shared: noun.Shared, reserved: noun.Reserved,
		meta:  func(row any) Meta { return noun.Meta(*row.(*T)) },
		weigh: func(row any, size int64) store.Tally { return weigh(*row.(*T), size) },
	}
	if noun.Usage != nil {
		o.usage = func(row any) cluster.Usage { return noun.Usage(*row.(*T)) }
	}
	if noun.Disown != nil {
		o.disown = func(row any) any { return new(noun.Disown(*row.(*T))) }
	}
	nouns = append(nouns, o)

	return &Owned[T]{
		Table: rows, Any: o, Meta: noun.Meta,

		List:      func(r store.Reader, scope string) iter.Seq[T] { return values[T](o.list(r, scope)) },
		OfCluster: func(r store.Reader) iter.Seq[T] { return rows.By(r, ByTenant, ownerKey(Operator)) },
		InScope: func(r store.Reader, scope, index, value string) iter.Seq[T] {
			return values[T](o.inScope(r, scope, index, value))
		},
		Find:    func(r store.Reader, scope, ref string) (T, error) { return value[T](o.find(r, scope, ref)) },
		FindOwn: func(r store.Reader, scope, ref string) (T, error) { return value[T](o.findOwn(r, scope, ref)) },
		Add:     func(tx store.Tx, row T) error { return o.add(tx, &row) },
		Update:  func(tx store.Tx, row T) error { return o.update(tx, &row) },
		Remove:  func(tx store.Tx, row T) error { return o.remove(tx, &row) },
	}
}

// value returns a copy of an untyped row, or the zero value for nil.
func value[T any](row any, err error) (copied T, _ error) {
	if row != nil {
		copied = *row.(*T)
	}
	return copied, err
}

// values yields copies of untyped rows.
func values[T any](rows iter.Seq[any]) iter.Seq[T] {
	return func(yield func(T) bool) {
		rows(func(row any) bool { return yield(*row.(*T)) })
	}
}
