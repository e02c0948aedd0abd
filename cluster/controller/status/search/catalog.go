// Package search filters, searches, sorts and counts instances, including those of batches that
// are not unfolded yet. A query scans small entries that the store keeps beside the rows
// (store.Projection), and copies only the instances that it returns.
package search

import (
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Filter selects instances. An empty field selects all.
type Filter struct {
	States   []cluster.State   // any of these
	Node     string            // id
	Workload string            // id
	Service  string            // id
	Job      string            // id
	Labels   map[string]string // all of these
	// Search has words that must each occur, in any case, in the name, the id, the workload's name,
	// a label as KEY=VALUE, or an address.
	Search string
}

// Query selects one page of the instances that match a filter.
type Query struct {
	Filter
	// Sort is a field, with a leading - for descending order. Ties are ordered by name, then id.
	// Empty is the order of ids.
	Sort string
	// NodeNames sorts nodes by host name instead of id. Only operators may learn host names.
	NodeNames bool
	After     string // only greater ids
	Offset    int
	Limit     int // 0 is all
}

// Find returns a page of the instances of a scope, and the number of matches on all pages.
// ErrInvalid: the sort field is unknown.
func Find(r store.Reader, scope string, q Query) (page []cluster.Instance, total int, err error) {
	field, descending := strings.CutPrefix(q.Sort, "-")
	if field == "" {
		field = q.Sort // a lone minus is an unknown field
	}
	key, err := sortKey(r, field, q.NodeNames)
	if err != nil {
		return nil, 0, err
	}
	best := ranking{descending: descending}
	if q.Limit > 0 {
		best.keep = q.Offset + q.Limit
	}
	words := parseSearch(r, scope, q.Search)
	for e := range candidates(r, scope, q.Node) {
		if (q.After == "" || e.id > q.After) && q.matches(e, words) {
			total++
			best.add(hit{key(e), e})
		}
	}
	hits := best.first()
	hits = hits[min(q.Offset, len(hits)):]
	page = slices.Grow(page, len(hits))
	for _, h := range hits {
		page = append(page, h.instance(r))
	}
	return page, total, nil
}

// Admits reports whether the filter selects instances in a state on a node.
func (f *Filter) Admits(s cluster.State, node string) bool {
	return (len(f.States) == 0 || slices.Contains(f.States, s)) && (f.Node == "" || f.Node == node)
}

func (f *Filter) matches(e *entry, words []word) bool {
	if !f.Admits(e.state.Value(), e.node.Value()) ||
		f.Workload != "" && f.Workload != e.workload.Value() ||
		f.Service != "" && f.Service != e.service.Value() ||
		f.Job != "" && f.Job != e.job.Value() ||
		len(f.Labels) > 0 && !cluster.Labelled(e.labels, f.Labels) {
		return false
	}
	for i := range words {
		if !words[i].matches(e) {
			return false
		}
	}
	return true
}

// candidates yields the entries of a scope, without CNCIs. It may skip those on other nodes.
func candidates(r store.Reader, scope, node string) iter.Seq[*entry] {
	rows := scoped(r, stored, scope)
	if scope == state.Operator && node != "" {
		rows = stored.By(r, state.ByNode, node)
	}
	return func(yield func(*entry) bool) {
		for e := range rows {
			if !e.hidden && !yield(e) {
				return
			}
		}
		for batch := range scoped(r, folded, scope) {
			for i := range *batch {
				if !yield(&(*batch)[i]) {
					return
				}
			}
		}
	}
}

func scoped[T, P any](r store.Reader, p *store.Projection[T, P], scope string) iter.Seq[*P] {
	if scope == state.Operator {
		return p.All(r)
	}
	return p.By(r, state.ByTenant, scope)
}

// Counts are numbers of instances. The maps have no zeros.
type Counts struct {
	Instances int
	States    map[cluster.State]int
	Tenants   map[string]int // by id
}

// Count counts the instances of a scope from the store's running totals, without reading them.
func Count(r store.Reader, scope string) Counts {
	counts := Counts{States: map[cluster.State]int{}, Tenants: map[string]int{}}
	add := func(tenant string, s cluster.State, n int) {
		if n > 0 && (scope == state.Operator || scope == tenant) {
			counts.Instances += n
			counts.States[s] += n
			counts.Tenants[tenant] += n
		}
	}
	for key, tally := range state.Instances.Tallies(r, state.ByTenantState) {
		tenant, s, _ := strings.Cut(key, "/")
		add(tenant, cluster.State(s), int(tally.Rows))
	}
	for batch := range state.Batches.All(r) {
		add(batch.Template.Tenant, batch.Template.State, batch.Count-batch.Unfolded)
	}
	return counts
}
