package state

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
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
type Owned[T any] struct {
	*store.Table[T]
	noun Noun[T]
}

// AnyOwned is an *Owned of any row type.
type AnyOwned interface {
	store.AnyTable
	Word() string
	Kind() string
	Stored(r store.Reader, tenant string) store.Tally
	Seen(commit store.Commit, scope string) iter.Seq[Seen]
	allowances(row UsageRow, used store.Tally) (rows, size Allowance)
	storedIn(stored *store.RawTables) map[string]store.Tally
	blocks(r store.Reader, tenant cluster.Tenant) error
	removeSome(tx store.Tx, tenant string, most int) (removed int, err error)
}

// nouns are all that were declared. The list is complete once the package is initialized.
var nouns []AnyOwned

// Nouns lists all nouns.
func Nouns() []AnyOwned { return slices.Clone(nouns) }

// own declares a noun, which makes it part of the schema, of a tenant's deletion and of watches.
// Call it for a package variable. It panics if a required field is missing.
func own[T any](noun Noun[T]) *Owned[T] {
	if noun.Word == "" || noun.Meta == nil || noun.Cascade == 0 || noun.Bound.Rows <= 0 || noun.Bound.Bytes <= 0 {
		panic("state: noun " + noun.Table + " needs Word, Meta, Bound and Cascade")
	}
	indexes := append([]store.Index[T]{
		{Name: ByTenant, Keys: noun.ownerKeys, Weigh: noun.weigh},
		{Name: ByName, Keys: noun.nameKeys},
	}, noun.Indexes...)
	o := &Owned[T]{table(noun.Table, func(row T) string { return noun.Meta(row).ID }, indexes...), noun}
	nouns = append(nouns, o)
	return o
}

// ownerKey is an owner's value in the index ByTenant.
func ownerKey(tenant string) string { return cmp.Or(tenant, "public") }

// Owners are the values of the index ByTenant whose rows a scope may see, for a watch of the store.
// Nil is all.
func Owners(scope string) []string {
	if scope == Operator {
		return nil
	}
	return []string{scope, ownerKey(Operator)}
}

func (n Noun[T]) ownerKeys(row T) []string { return []string{ownerKey(n.Meta(row).Tenant)} }

func (n Noun[T]) nameKeys(row T) []string {
	m := n.Meta(row)
	if m.Name == "" || m.Hidden {
		return nil
	}
	return []string{m.Tenant + "/" + m.Name}
}

// InScope yields the rows of a scope with a value in an index whose values are TENANT/VALUE. For
// the operator it searches each tenant. Such an index is cheaper to write than one of the value
// alone, because a tenant's entries are adjacent.
func (o *Owned[T]) InScope(r store.Reader, scope, index, value string) iter.Seq[T] {
	if scope != Operator {
		return o.By(r, index, scope+"/"+value)
	}
	return func(yield func(T) bool) {
		for tenant := range o.Tallies(r, ByTenant) {
			if tenant == ownerKey(Operator) {
				tenant = Operator
			}
			for row := range o.By(r, index, tenant+"/"+value) {
				if !yield(row) {
					return
				}
			}
		}
	}
}

func (n Noun[T]) weigh(row T, stored int64) store.Tally {
	switch m := n.Meta(row); {
	case m.Hidden, m.Managed:
		return store.Tally{}
	case n.Size != nil:
		return store.Tally{Rows: 1, Bytes: n.Size(row)}
	}
	return store.Tally{Rows: 1, Bytes: stored}
}

// Word is the noun's singular for messages: "SSH key".
func (o *Owned[T]) Word() string { return o.noun.Word }

// Kind is the noun's singular for programs: "ssh-key".
func (o *Owned[T]) Kind() string { return strings.ReplaceAll(strings.ToLower(o.noun.Word), " ", "-") }

// Meta identifies a row.
func (o *Owned[T]) Meta(row T) Meta { return o.noun.Meta(row) }

// List yields the rows that a scope may read.
func (o *Owned[T]) List(r store.Reader, scope string) iter.Seq[T] {
	parts := []iter.Seq[T]{o.All(r)}
	if scope != Operator {
		parts = []iter.Seq[T]{o.By(r, ByTenant, scope), o.By(r, ByTenant, ownerKey(Operator))}
	}
	return func(yield func(T) bool) {
		for _, part := range parts {
			for row := range part {
				if o.Meta(row).visibleTo(scope) && !yield(row) {
					return
				}
			}
		}
	}
}

// OfCluster yields the rows that the operator owns.
func (o *Owned[T]) OfCluster(r store.Reader) iter.Seq[T] {
	return o.By(r, ByTenant, ownerKey(Operator))
}

// Find returns the row that a scope means by an id or a name, and protects it in a transaction. A
// row that the scope may not read does not exist (ErrNotFound). For the operator, a name that
// several tenants use is ErrConflict.
func (o *Owned[T]) Find(r store.Reader, scope, ref string) (T, error) {
	var none T
	id := ref
	if !cluster.ValidID(ref) {
		var err error
		if id, err = o.idOf(r, scope, ref); err != nil {
			return none, err
		}
	}
	row, err := o.Get(r, id)
	if err != nil || !o.Meta(row).visibleTo(scope) {
		return none, NoSuch(o.noun.Word, ref)
	}
	return row, nil
}

// FindOwn is Find for a scope that wants to change the row. ErrPermission: it is public.
func (o *Owned[T]) FindOwn(r store.Reader, scope, ref string) (T, error) {
	row, err := o.Find(r, scope, ref)
	if err == nil && scope != Operator && o.Meta(row).Tenant != scope {
		err = fmt.Errorf("%s %q: %w: it is public; only an operator can change or delete it", o.noun.Word, ref, cluster.ErrPermission)
	}
	return row, err
}

func (o *Owned[T]) idOf(r store.Reader, scope, name string) (string, error) {
	if o.noun.Shared {
		for _, owner := range []string{scope, Operator} {
			if claim, err := Claims.Get(r, o.Claim(owner, name)); err == nil {
				return claim.Owner, nil
			}
		}
		return "", NoSuch(o.noun.Word, name)
	}
	found := slices.Collect(o.InScope(r, scope, ByName, name))
	if scope == Operator {
		found = slices.AppendSeq(found, o.By(r, ByName, name)) // TENANT-ID/NAME
	}
	switch len(found) {
	case 0:
		return "", NoSuch(o.noun.Word, name)
	case 1:
		return o.Meta(found[0]).ID, nil
	}
	return "", Ambiguous(o.noun.Word, name)
}

// Ambiguous returns the error for a name that matches resources of several tenants.
func Ambiguous(word, name string) error {
	return fmt.Errorf("%s %q: %w: several tenants have one of that name; select the tenant with --tenant, or give the id", word, name, cluster.ErrConflict)
}

// Claim is the key of the row of Claims that holds a name of a shared noun. Other nouns need none,
// because the tenant's usage row serializes their writes, and the operator has no such row.
func (o *Owned[T]) Claim(owner, name string) string { return o.Kind() + "/" + owner + "/" + name }

// Add stores a new row and charges it to its tenant. Errors: ErrNotFound (the tenant), ErrExists
// (the name), ErrOverQuota (the quota or the bound). After an error the transaction must fail.
func (o *Owned[T]) Add(tx store.Tx, row T) error {
	m := o.Meta(row)
	if err := o.takeName(tx, m); err != nil {
		return err
	}
	if m.Tenant == Operator && o.noun.Shared {
		return o.Create(tx, row)
	}
	if err := Charge(tx, m.Tenant, o.usage(row)); err != nil {
		return err
	}
	before := o.Stored(tx, m.Tenant)
	if err := o.Create(tx, row); err != nil {
		return err
	}
	return o.checkGrowth(tx, m.Tenant, before)
}

// Update replaces a row on its owner's request. It may change the name, and not the owner. The
// errors are those of Add, but a row that does not grow is never refused for the bound.
func (o *Owned[T]) Update(tx store.Tx, row T) error {
	m := o.Meta(row)
	old, err := o.Get(tx, m.ID)
	if err != nil || o.Meta(old).Tenant != m.Tenant {
		return NoSuch(o.noun.Word, m.ID)
	}
	if was := o.Meta(old); was.Name != m.Name {
		if err := errors.Join(o.releaseName(tx, was), o.takeName(tx, m)); err != nil {
			return err
		}
	}
	if m.Tenant == Operator {
		return o.Put(tx, row)
	}
	if err := recharge(tx, m.Tenant, o.usage(old), o.usage(row)); err != nil {
		return err
	}
	before := o.Stored(tx, m.Tenant)
	if err := o.Put(tx, row); err != nil {
		return err
	}
	return o.checkGrowth(tx, m.Tenant, before)
}

// Remove deletes a row, and releases its name and its share of the quota.
func (o *Owned[T]) Remove(tx store.Tx, row T) error {
	m := o.Meta(row)
	if usage := o.usage(row); m.Tenant != Operator && usage != (cluster.Usage{}) {
		if err := GiveBack(tx, m.Tenant, usage); err != nil {
			return err
		}
	}
	return errors.Join(o.releaseName(tx, m), o.Delete(tx, m.ID))
}

func (o *Owned[T]) usage(row T) cluster.Usage {
	if o.noun.Usage == nil || o.Meta(row).Hidden {
		return cluster.Usage{}
	}
	return o.noun.Usage(row)
}

func (o *Owned[T]) takeName(tx store.Tx, m Meta) error {
	if m.Name == "" {
		return nil
	}
	if o.noun.Shared {
		return ClaimName(tx, o.Claim(m.Tenant, m.Name), m.ID, o.noun.Word, m.Name)
	}
	for range o.By(tx, ByName, m.Tenant+"/"+m.Name) {
		return cluster.NameTaken(o.noun.Word, m.Name, "choose another")
	}
	return nil
}

func (o *Owned[T]) releaseName(tx store.Tx, m Meta) error {
	if !o.noun.Shared || m.Name == "" {
		return nil
	}
	return Claims.Delete(tx, o.Claim(m.Tenant, m.Name))
}

// Seen is a change of a row as one scope sees it.
type Seen struct {
	ID  string
	Row any // nil if the row is deleted, or the scope may no longer read it
}

// Seen yields the changes of a commit that a scope may see.
func (o *Owned[T]) Seen(commit store.Commit, scope string) iter.Seq[Seen] {
	return func(yield func(Seen) bool) {
		for change := range o.Changes(commit) {
			seen := Seen{ID: change.Key}
			switch {
			case !change.Deleted && o.Meta(change.New).visibleTo(scope):
				seen.Row = change.New
			case change.Created || !o.Meta(change.Old).visibleTo(scope):
				continue
			}
			if !yield(seen) {
				return
			}
		}
	}
}
