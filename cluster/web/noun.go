package web

import (
	"cmp"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// nounPages makes the list, the detail page and the deletion of a noun from its declaration. Only
// word is required. Make it with [pagesOf].
type nounPages struct {
	*nouns.Any         // set by pagesOf
	word        string // singular, as in a sentence: volume, SSH key
	words       string // plural, if that is not word with an s
	prefix      string // of the name, in the title of the detail page
	byID        bool   // names are not unique, so addresses and commands have ids
	clusterOnly bool   // it belongs to no tenant, so there are no pages below /t/
	clusterToo  bool   // operators also create it outside tenants, and get its buttons there
	derived     bool   // it is not stored, so it has no changes of its own to watch

	about    string   // what the noun is for, shown while there are none
	example  []string // the command that creates one, without "ciao"
	create   string   // label of the link to the form at /t/TENANT/new/SINGULAR, if there is one
	creation string   // the operation of that form; the default is create-SINGULAR

	columns string   // of the list; the default is the noun's without id
	watch   []string // types of changes besides the noun's own
	tabs    []string // the lists that share its navigation entry, which leads to the first

	deleteVerb  string // the default is Delete
	deleteInRow bool   // the list has that button, too

	omit     []string // fields that the detail page leaves to its template
	template string   // of the detail page; the default is noun.html
	assets   []string // of that template

	hooks itemHooks[any] // set by pagesOf
}

// A button leads to a form, or posts an action. It is shown to those who may call its operation.
type button struct {
	Label, Path string
	Post        bool
	Class       string // primary or danger
	operation   string
}

// register adds the pages, and the noun to the search. Forms live at /new/SINGULAR and at
// /PLURAL/NAME/VERB, so no name can collide with one.
func (n *nounPages) register(s *Site) {
	n.searchable(s)
	list, one := "/"+n.Plural, "/"+n.Plural+"/{ref}"
	page := s.everywhere
	if n.clusterOnly {
		page = s.page
	}
	page(list, n.list)
	page(one, n.detail)
	if n.Remove == nil {
		return
	}
	s.action(one+"/delete", n.delete, n.detail)
	if !n.clusterOnly {
		s.action("/t/{tenant}"+one+"/delete", n.delete, n.detail)
	}
}

func (n *nounPages) plural() string { return cmp.Or(n.words, n.word+"s") }

func (n *nounPages) title() string { return capitalized(n.plural()) }

// state returns a function for the word beside an item's name.
func (n *nounPages) state() func(any) string {
	for _, title := range []string{"status", "phase"} {
		if n.Has(title) {
			return n.field(title)
		}
	}
	return n.field("state")
}

// attention returns the controller's verdict about an item, or nil.
func (n *nounPages) attention(item any) *cluster.Concern {
	if n.Attention == nil {
		return nil
	}
	return n.Attention(item)
}

// watched returns the types of changes after which its pages are drawn again.
func (n *nounPages) watched() []string {
	if n.derived {
		return n.watch
	}
	return append([]string{n.Singular()}, n.watch...)
}

func (n *nounPages) createOperation() string { return cmp.Or(n.creation, "create-"+n.Singular()) }

func (n *nounPages) crumbs(r *request) []link {
	return []link{{Title: n.title(), Path: r.Path(n.Plural)}}
}

// field returns a function for the text of a column, which is empty if the noun does not have it.
func (n *nounPages) field(title string) func(any) string {
	if !n.Has(title) {
		return func(any) string { return "" }
	}
	return n.ColumnsNamed(title)[0].Value
}

// id returns what identifies an item even after its name has been given to another.
func (n *nounPages) id(item any) string { return cmp.Or(n.field("id")(item), n.Name(item)) }

// shared reports whether an item belongs to the cluster, although its kind usually has a tenant.
func (n *nounPages) shared(item any) bool { return n.Has("tenant") && n.field("tenant")(item) == "" }

// may reports whether the caller may change an item with an operation.
func (n *nounPages) may(r *request, operation string, item any) bool {
	return r.May(operation) && (r.Caller.Operator || !n.shared(item))
}

// clientFor returns the client that can change an item.
func (n *nounPages) clientFor(r *request, item any) *client.Client {
	if r.Caller.Operator && n.shared(item) {
		return r.Client.ForTenant("")
	}
	return r.Client
}

// commandFor is r.command for a command that changes an item.
func (n *nounPages) commandFor(r *request, item any, words ...string) string {
	if n.shared(item) {
		all := *r
		all.Tenant = api.Tenant{}
		return all.command(words...)
	}
	return r.command(words...)
}

// ref returns how addresses and commands name an item: by id if it is shared, because a tenant's
// own item of the same name would take precedence.
func (n *nounPages) ref(item any) string {
	if n.byID || n.shared(item) {
		return n.id(item)
	}
	return n.Name(item)
}

// get returns the item that the address names.
func (n *nounPages) get(r *request) (any, error) {
	return n.Get(r.Client, r.Context(), r.PathValue("ref"))
}

// newForm returns the page of the form that creates an item.
func (n *nounPages) newForm(r *request, title, command string, data any) (page, error) {
	p := page{template: "new-" + n.Singular() + ".html", Title: title, Section: n.Plural, Crumbs: n.crumbs(r), Command: command, Data: data}
	p.watch = []string{n.Singular()} // the stream also updates the command while one types
	return p, r.need(n.createOperation())
}

// itemForm returns the page of a form that changes an item.
func (n *nounPages) itemForm(r *request, verb string, item any, command string, data any) page {
	return page{
		template: verb + "-" + n.Singular() + ".html",
		Title:    capitalized(verb) + " " + n.Name(item),
		Crumbs:   append(n.crumbs(r), link{Title: n.Name(item), Path: r.Path(n.Plural, n.ref(item))}),
		Command:  command,
		Data:     data,
		watch:    []string{n.Singular()},
	}
}

// done leads to an item's page, and says what has happened to it.
func (n *nounPages) done(r *request, item any, what string, warnings ...string) outcome {
	for _, text := range warnings {
		what += ". " + capitalized(text)
	}
	return outcome{to: r.Back(r.Path(n.Plural, n.ref(item))), notice: capitalized(n.word) + " " + n.Name(item) + " " + what + "."}
}

func (n *nounPages) delete(r *request) (outcome, error) {
	if err := r.need("delete-" + n.Singular()); err != nil {
		return outcome{}, err
	}
	item, err := n.get(r)
	if err != nil {
		return outcome{}, err
	}
	verb, name := cmp.Or(n.deleteVerb, "Delete"), n.Name(item)
	if !r.confirmed() {
		ref := n.ref(item)
		if r.Tenant.ID == "" && n.Has("tenant") { // other tenants may have the same name
			ref = n.id(item)
		}
		text := "This cannot be undone."
		if n.hooks.loss != nil {
			text = n.hooks.loss(item)
		}
		c := confirmation{
			Title:   verb + " " + n.word + " " + name + "?",
			Text:    text,
			Button:  verb + " " + n.word,
			Cancel:  r.Back(r.Path(n.Plural, ref)),
			Command: n.commandFor(r, item, "delete", n.Singular(), ref),
		}
		if n.hooks.members != nil {
			if c.dataFate, err = r.dataOfMembers(n.hooks.members(item)); err != nil {
				return outcome{}, err
			}
		}
		return r.confirm(c)
	}
	if err := n.Remove(n.clientFor(r, item), r.Context(), n.id(item)); err != nil {
		return outcome{}, err
	}
	return outcome{to: r.Back(r.Path(n.Plural)), notice: capitalized(n.word) + " " + name + " was " + strings.ToLower(verb) + "d."}, nil
}

func capitalized(text string) string { return strings.ToUpper(text[:1]) + text[1:] }
