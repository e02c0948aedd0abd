package web

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Bounds of a search.
const (
	maxSearch      = 200 // characters
	maxHits        = 8   // of each kind
	searchParallel = 4   // kinds at once
	searchTimeout  = 5 * time.Second
)

func (s *Site) searchRoutes() {
	s.otherKinds()
	s.everywhere("/search", search)
}

// A searchKind is a noun as the search sees it. [nounPages.searchable] derives it.
type searchKind struct {
	plural, title string
	create        link // its form below a tenant, if it has one
	creation      string
	watch         []string
	find          func(r *request, text string) (hits, error)
}

// section returns the navigation's entry for the kind, or what it would be.
func (k searchKind) section() section {
	return cmp.Or(sectionAt(k.plural), section{path: k.plural, title: k.title, operation: "list-" + k.plural})
}

// hits are the results of one kind.
type hits struct {
	Kind, Title string
	Rows        []hit  // at most maxHits, the best first
	More        link   // to the others, if there are any
	Failure     string // why the kind could not be searched

	command string
}

type hit struct {
	ID, Name, Path, State, Tenant string
	Attention                     *cluster.Concern
	Facts                         []cell
}

type searchData struct {
	Text       string
	AllTenants bool
	Groups     []hits
}

func search(r *request) (page, error) {
	text := r.text("search")
	if utf8.RuneCountInString(text) > maxSearch {
		return page{}, invalid("the search has more than %d characters; shorten it", maxSearch)
	}
	within := r
	if r.Caller.Operator && r.Value("only") == "" {
		within = r.acrossTenants()
	}
	data := &searchData{Text: text, AllTenants: within.Tenant.ID == ""}
	p := page{template: "search.html", Title: "Search", Command: within.command("list", "instances"), Data: data, watch: []string{api.ChangeTenant}}
	if text == "" {
		return p, nil
	}
	kinds := slices.DeleteFunc(slices.Clone(r.site.searchKinds), func(k searchKind) bool { return !within.May(k.section().operation) })
	for _, k := range kinds {
		p.watch = append(p.watch, k.watch...)
	}
	p.watch = slices.Compact(slices.Sorted(slices.Values(p.watch)))
	data.Groups = append(within.searchAll(kinds, text), r.searchPages(kinds, text))
	data.Groups = slices.DeleteFunc(data.Groups, func(h hits) bool { return len(h.Rows) == 0 && h.Failure == "" })
	sorting.SortStable(data.Groups, func(a, b hits) int { return cmp.Compare(a.rank(text), b.rank(text)) })
	if i := slices.IndexFunc(data.Groups, func(h hits) bool { return h.command != "" }); i >= 0 {
		p.Command = data.Groups[i].command
	}
	return p, nil
}

// acrossTenants returns an operator's request as it would be on a page of the whole cluster.
func (r *request) acrossTenants() *request {
	all := *r
	all.Tenant, all.Client = api.Tenant{}, r.Client.ForTenant("")
	return &all
}

// searchAll returns the hits of each kind. A kind that fails or hangs has a Failure instead.
func (r *request) searchAll(kinds []searchKind, text string) []hits {
	all := make([]hits, len(kinds))
	var running errgroup.Group
	running.SetLimit(searchParallel)
	for i, k := range kinds {
		running.Go(func() error {
			found, err := k.search(r, text)
			if err != nil {
				found = hits{Failure: r.problemOf(err).Detail}
			}
			found.Kind, found.Title = k.plural, k.section().title
			all[i] = found
			return nil
		})
	}
	_ = running.Wait() // failures are in the results
	return all
}

func (k searchKind) search(r *request, text string) (found hits, err error) {
	defer func() { // outside the handler's goroutine, a panic would end the server
		if cause := recover(); cause != nil {
			err = fmt.Errorf("search %s: %v\n%s", k.plural, cause, debug.Stack())
		}
	}()
	if k.section().scope == clusterOnly {
		r = r.acrossTenants()
	}
	ctx, cancel := context.WithTimeout(r.Context(), searchTimeout)
	defer cancel()
	own := *r
	own.Request = r.WithContext(ctx)
	if found, err = k.find(&own, text); err != nil && ctx.Err() != nil {
		return hits{}, fmt.Errorf("%w: no answer within %s; try again", cluster.ErrTimeout, searchTimeout)
	}
	found.command = r.command("list", k.plural, "--search", text)
	return found, err
}

// searchPages finds pages by their titles: the navigation's entries, and each kind's list and form.
func (r *request) searchPages(kinds []searchKind, text string) hits {
	pages := []hit{{Name: "Account", Path: "/account"}}
	if r.hasPassword() {
		pages = append(pages, hit{Name: "Password and second factor", Path: "/account#second-factor"})
	}
	status := section{"status", "Status: what needs attention", "get-status", anywhere}
	for _, s := range slices.Concat(sections(), mapped(kinds, searchKind.section), []section{status}) {
		if s.scope == tenantOnly && r.Tenant.ID == "" && r.Caller.Operator {
			pages = append(pages, hit{ID: "of-a-tenant-" + s.path, Name: s.title + " (choose a tenant)", Path: "/tenants"})
		}
		pages = append(pages, hit{Name: s.title, Path: r.sectionPath(s)})
	}
	for _, k := range kinds {
		if k.create.Title != "" && r.Tenant.ID != "" && r.May(k.creation) {
			pages = append(pages, hit{Name: k.create.Title, Path: tenantPath(r.Tenant.Name) + k.create.Path})
		}
	}
	found := hits{Kind: "pages", Title: "Pages"}
	for _, p := range pages {
		p.ID = cmp.Or(p.ID, p.Path)
		if p.Path != "" && hasWords(p.Name, text) && !slices.ContainsFunc(found.Rows, func(h hit) bool { return h.ID == p.ID }) {
			found.Rows = append(found.Rows, p)
		}
	}
	found.Rows = best(found.Rows, func(h hit) string { return h.Name }, text)
	return found
}

// hasWords reports whether each word of a search occurs in s, in any case.
func hasWords(s, search string) bool {
	s = strings.ToLower(s)
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(search)), func(word string) bool { return !strings.Contains(s, word) })
}

// rank says how well a name matches a search; 0 is best.
func rank(name, search string) int {
	switch name, search = strings.ToLower(name), strings.ToLower(search); {
	case name == search:
		return 0
	case strings.HasPrefix(name, search):
		return 1
	case hasWords(name, search):
		return 2
	}
	return 3 // something other than the name matches
}

// rank puts failures first, because they mean that the results are incomplete.
func (h hits) rank(search string) int {
	if len(h.Rows) == 0 {
		return -1
	}
	return rank(h.Rows[0].Name, search)
}

// best returns the maxHits items whose names match best. Equal ones keep their order.
func best[T any](items []T, name func(T) string, search string) []T {
	var ranked [4][]T
	for _, item := range items {
		if i := rank(name(item), search); len(ranked[i]) < maxHits {
			ranked[i] = append(ranked[i], item)
		}
	}
	items = slices.Concat(ranked[:]...)
	return items[:min(len(items), maxHits)]
}
