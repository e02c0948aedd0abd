package web

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// hitColumns are shown beside a hit's name, if its noun has them.
var hitColumns = []string{"of", "type", "role", "workload", "image", "address", "addresses", "underlay", "instance"}

// searchable adds the noun to the search. register calls it.
func (n *nounPages) searchable(s *Site) { s.searchKinds = append(s.searchKinds, n.searchKind()) }

func (n *nounPages) searchKind() searchKind {
	return searchKind{
		plural:   n.Plural,
		title:    n.title(),
		create:   link{Title: n.create, Path: "/new/" + n.Singular()},
		creation: n.createOperation(),
		watch:    n.watched(),
		find:     n.find,
	}
}

// find matches as the search field of the noun's list does.
func (n *nounPages) find(r *request, text string) (hits, error) {
	all, err := n.List(r.Client, r.Context())
	if err != nil {
		return hits{}, err
	}
	items, total, err := n.Select(r.Context(), r.Client, all, client.Query{Search: text})
	return hits{Rows: n.hits(r, best(items, n.Name, text), n.ambiguous(all)), More: n.others(r, total, text)}, err
}

// others links to the list of all matches, if the search does not show all.
func (n *nounPages) others(r *request, total int, text string) link {
	if total <= maxHits {
		return link{}
	}
	return link{Title: "All " + number(total) + " " + n.plural(), Path: r.Path(n.Plural) + "?search=" + url.QueryEscape(text)}
}

func (n *nounPages) hits(r *request, items []any, ambiguous map[string]bool) []hit {
	titles := slices.DeleteFunc(slices.Concat(hitColumns, []string{"tenant"}), func(title string) bool {
		return !n.Has(title) || title == "tenant" && r.Tenant.ID != ""
	})
	var columns []terminal.Column[any]
	if len(titles) > 0 {
		columns = n.ColumnsNamed(strings.Join(titles, ", "))
	}
	found := make([]hit, len(items))
	for i, row := range n.rows(r, items, columns, ambiguous) {
		found[i] = hit{ID: row.ID, Name: row.Name, Path: row.Path, State: n.state()(items[i]), Attention: row.Attention}
		if n.hooks.address != nil {
			found[i].Path = n.hooks.address(r, items[i])
		}
		for j, c := range row.Cells {
			switch {
			case titles[j] == "tenant":
				found[i].Tenant = c.Text
			case c.Text != "" && c.Text != row.Name:
				if titles[j] == "addresses" {
					c.Text, _, _ = strings.Cut(c.Text, ",")
				}
				found[i].Facts = append(found[i].Facts, c)
			}
		}
	}
	return found
}

// otherKinds adds the nouns whose pages are not derived from their declarations.
func (s *Site) otherKinds() {
	instances := searchedInstances.searchKind()
	instances.find, instances.create, instances.creation = findInstances, link{Title: "Create instances", Path: "/create"}, "create-instances"
	s.searchKinds = slices.Insert(s.searchKinds, 0, instances)
	pagesOf(nouns.Users, nounPages{word: "user", create: "Invite user"}, itemHooks[api.User]{address: func(r *request, u api.User) string {
		return r.Path("users") + "?search=" + u.ID
	}}).untyped.searchable(s)
	pagesOf(nouns.Nodes, nounPages{word: "node"}, itemHooks[api.Node]{}).untyped.searchable(s)
	pagesOf(nouns.Pools, nounPages{word: "pool"}, itemHooks[api.Pool]{address: func(_ *request, p api.Pool) string { return "/pools#p-" + p.ID }}).untyped.searchable(s)
	pagesOf(nouns.Tenants, nounPages{word: "tenant"}, itemHooks[api.Tenant]{address: func(_ *request, t api.Tenant) string { return pathIn(t.Name) }}).untyped.searchable(s)
}

var searchedInstances = pagesOf(nouns.Instances, nounPages{word: "instance"}, itemHooks[api.Instance]{}).untyped

// findInstances has the controller search, because there may be very many.
func findInstances(r *request, text string) (hits, error) {
	n := searchedInstances
	found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{}, client.Query{Search: text, Limit: pageSize})
	if err != nil {
		return hits{}, err
	}
	items, others := found.Items, n.others(r, found.Total, text)
	add := func(more ...api.Instance) {
		for _, i := range more {
			if !slices.ContainsFunc(items, func(known api.Instance) bool { return known.ID == i.ID }) {
				items = append(items, i)
			}
		}
	}
	if found.Total > len(items) { // the one with exactly that name may be on a later page
		if exact, err := r.Client.Instance(r.Context(), text); err == nil {
			add(exact)
		}
	}
	workloads, err := workloadsWithImage(r, text)
	for _, w := range workloads {
		if others.Path != "" {
			break
		}
		found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{Workload: w.ID}, client.Query{Limit: maxHits + 1})
		if err != nil && !errors.Is(err, cluster.ErrNotFound) { // it may have been deleted meanwhile
			return hits{}, err
		}
		if add(found.Items...); len(items) > maxHits {
			others = link{Title: "More, by workload", Path: r.Path("workloads") + "?search=" + url.QueryEscape(text)}
			if len(workloads) == 1 && found.Total >= len(items) {
				others = link{Title: "All " + count(found.Total, "instance"), Path: r.Path("instances") + "?workload=" + w.ID}
			}
		}
	}
	return hits{Rows: n.hits(r, best(nouns.Items(items), n.Name, text), nil), More: others}, err
}

// maxImageWorkloads bounds the requests of a search for instances by image.
const maxImageWorkloads = 32

// workloadsWithImage returns the newest workloads whose image matches. The controller's search
// ignores images, and must continue to: scripts use it to choose instances for deletion.
func workloadsWithImage(r *request, text string) ([]api.Workload, error) {
	all, err := r.Client.Workloads(r.Context())
	all = slices.DeleteFunc(all, func(w api.Workload) bool {
		return cluster.ValidID(w.Image) && w.Image != text || !hasWords(w.Image, text)
	})
	sorting.Sort(all, func(a, b api.Workload) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.ID, b.ID)) })
	return all[:min(len(all), maxImageWorkloads)], err
}
