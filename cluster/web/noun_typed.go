package web

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// itemHooks are what a noun's pages ask about an item. Each may be nil.
type itemHooks[T any] struct {
	progress func(item T) cluster.CopyProgress     // shown below its state
	address  func(r *request, item T) string       // where the search leads, without a detail page
	buttons  func(r *request, item T) []button     // of an item and its row; it must not call the API
	fixed    func(item T) bool                     // nobody can delete it
	loss     func(item T) string                   // what a deletion destroys
	members  func(item T) client.InstanceFilter    // the instances that are deleted with it
	more     func(r *request, item T) (any, error) // .Data.More of the detail page's template
}

// typedPages give the forms that are written for a noun typed access to its pages. The fields are
// methods of nounPages: Go would compile generic or promoted methods again for every noun.
type typedPages[T any] struct {
	untyped *nounPages

	register func(*Site)
	detail   func(*request) (page, error)
	crumbs   func(*request) []link
	newForm  func(r *request, title, command string, data any) (page, error)

	id       func(item T) string
	get      func(*request) (T, error)
	itemForm func(r *request, verb string, item T, command string, data any) page
	done     func(r *request, item T, what string, warnings ...string) outcome
}

// pagesOf returns the pages of a noun.
func pagesOf[T any](noun nouns.Noun[T], n nounPages, of itemHooks[T]) typedPages[T] {
	n.Any = nouns.Erase(noun)
	n.hooks = itemHooks[any]{
		progress: nouns.OfAny(of.progress), fixed: nouns.OfAny(of.fixed), loss: nouns.OfAny(of.loss), members: nouns.OfAny(of.members),
	}
	if of.address != nil {
		n.hooks.address = func(r *request, item any) string { return of.address(r, item.(T)) }
	}
	if of.buttons != nil {
		n.hooks.buttons = func(r *request, item any) []button { return of.buttons(r, item.(T)) }
	}
	if of.more != nil {
		n.hooks.more = func(r *request, item any) (any, error) { return of.more(r, item.(T)) }
	}
	return typedPages[T]{
		untyped: &n, register: n.register, detail: n.detail, crumbs: n.crumbs, newForm: n.newForm,

		id: func(item T) string { return n.id(item) },
		get: func(r *request) (T, error) {
			item, err := n.get(r)
			return item.(T), err
		},
		itemForm: func(r *request, verb string, item T, command string, data any) page {
			return n.itemForm(r, verb, item, command, data)
		},
		done: func(r *request, item T, what string, warnings ...string) outcome {
			return n.done(r, item, what, warnings...)
		},
	}
}
