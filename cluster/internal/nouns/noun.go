// Package nouns declares each kind of resource once: its columns, and how to list, get and delete
// it. The command line and the web UI are both generated from these declarations.
package nouns

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/natural"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Noun declares a kind of resource. Its methods are those of [Any].
type Noun[T any] struct {
	Plural string // as in commands and URLs, such as ssh-keys

	Name   func(T) string
	Tenant func(T) string   // if set, lists of several tenants get a tenant column
	Order  func(a, b T) int // of lists; the default is by name

	Attention func(T) *cluster.Concern // the controller's verdict; nil if the noun has none

	// Columns and Details are titles, separated by commas. A title is a key of Values, or a JSON
	// field name with spaces for underscores.
	Columns  string // of lists
	Details  string // of one item; the default is Columns
	Optional string // those of Details that are left out when empty
	Extra    string // a column that a list gets before its last one, if any item has a value
	Values   map[string]func(T) string

	// Keys sort the columns whose text is rounded, such as sizes. Times, ages, numbers, addresses
	// and numbered names sort by value without one.
	Keys map[string]func(T) int64

	List   func(*client.Client, context.Context) ([]T, error)
	Get    func(*client.Client, context.Context, string) (T, error)
	Remove func(*client.Client, context.Context, string) error // nil if there is no plain deletion
}

// Any is a noun whose items have the type any. It has all the logic, because Go would compile each
// method of Noun again for every noun, in every package that uses it.
type Any struct {
	Noun[any]
	item reflect.Type
}

// Erase returns a noun without its item type.
func Erase[T any](n Noun[T]) *Any {
	erased := Noun[any]{
		Plural: n.Plural, Columns: n.Columns, Details: n.Details, Optional: n.Optional, Extra: n.Extra, Remove: n.Remove,
		Name: OfAny(n.Name), Tenant: OfAny(n.Tenant), Attention: OfAny(n.Attention),
		Values: map[string]func(any) string{}, Keys: map[string]func(any) int64{},

		List: func(c *client.Client, ctx context.Context) ([]any, error) {
			items, err := n.List(c, ctx)
			return Items(items), err
		},
		Get: func(c *client.Client, ctx context.Context, ref string) (any, error) { return n.Get(c, ctx, ref) },
	}
	if n.Order != nil {
		erased.Order = func(a, b any) int { return n.Order(a.(T), b.(T)) }
	}
	for title, value := range n.Values {
		erased.Values[title] = OfAny(value)
	}
	for title, key := range n.Keys {
		erased.Keys[title] = OfAny(key)
	}
	return &Any{erased, reflect.TypeFor[T]()}
}

// OfAny adapts a function of items to an erased noun. It returns nil for nil.
//
//go:noinline
func OfAny[T, R any](f func(T) R) func(any) R {
	if f == nil {
		return nil
	}
	return func(item any) R { return f(item.(T)) }
}

// Items converts items for an erased noun.
func Items[T any](items []T) []any {
	erased := make([]any, len(items))
	for i, item := range items {
		erased[i] = item
	}
	return erased
}

// Singular returns the noun as in commands, such as ssh-key.
func (n *Any) Singular() string { return Singular(n.Plural) }

// Singular undoes cluster.Plural.
func Singular(plural string) string {
	if stem, found := strings.CutSuffix(plural, "ries"); found {
		return stem + "ry"
	}
	return strings.TrimSuffix(plural, "s")
}

// ColumnsNamed returns the columns with these titles, which commas separate.
func (n *Any) ColumnsNamed(titles string) []terminal.Column[any] {
	return terminal.ColumnsOf(n.item, titles, n.Values)
}

// ListColumns returns the columns of a list.
func (n *Any) ListColumns() []terminal.Column[any] { return n.ColumnsNamed(n.Columns) }

// ColumnsFor returns the columns of a list of these items.
func (n *Any) ColumnsFor(items []any) []terminal.Column[any] {
	columns := n.ListColumns()
	if n.Extra != "" && slices.ContainsFunc(items, func(item any) bool { return n.Values[n.Extra](item) != "" }) {
		return slices.Insert(columns, len(columns)-1, n.ColumnsNamed(n.Extra)...)
	}
	return columns
}

// DetailColumns returns the fields that are shown of one item.
func (n *Any) DetailColumns() []terminal.Column[any] {
	columns := n.ColumnsNamed(cmp.Or(n.Details, n.Columns))
	for i, column := range columns {
		columns[i].Optional = slices.Contains(strings.Split(n.Optional, ", "), column.Title)
	}
	return columns
}

// ByName orders numbered names by value: web-2 before web-10.
func ByName[T any](name func(T) string) func(a, b T) int {
	return func(a, b T) int { return compareNames(name(a), name(b)) }
}

func compareNames(a, b string) int { return cmp.Or(natural.Compare(a, b), cmp.Compare(a, b)) }
