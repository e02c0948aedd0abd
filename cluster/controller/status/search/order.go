package search

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/natural"
)

// sortKey returns the function that gives an entry's value of a field, in byte order.
func sortKey(r store.Reader, field string, nodeNames bool) (func(*entry) string, error) {
	switch field {
	case "":
		return func(e *entry) string { return e.id }, nil
	case "name":
		return func(e *entry) string { return e.nameKey }, nil
	case "state":
		return func(e *entry) string { return string(e.state.Value()) }, nil
	case "age":
		return func(e *entry) string { return e.ageKey }, nil
	case "address":
		return func(e *entry) string { return e.addressKey }, nil
	case "workload":
		key := nameKeys(func(id string) string { return state.WorkloadName(r, id) })
		return func(e *entry) string { return key(e.workload.Value()) }, nil
	case "tenant":
		key := nameKeys(func(id string) string {
			tenant, _ := state.Tenants.Get(r, id)
			return tenant.Name
		})
		return func(e *entry) string { return key(e.tenant.Value()) }, nil
	case "node":
		if !nodeNames {
			return func(e *entry) string { return e.node.Value() }, nil
		}
		key := nameKeys(func(id string) string {
			node, _ := state.Nodes.Get(r, id)
			return state.NodeName(node)
		})
		return func(e *entry) string { return key(e.node.Value()) }, nil
	}
	return nil, fmt.Errorf("sort field %q: %w: use name, state, workload, age, address, tenant or node", field, cluster.ErrInvalid)
}

// nameKeys maps ids to the sort keys of their names, and looks each id up only once.
func nameKeys(name func(id string) string) func(id string) string {
	keys := map[string]string{}
	return func(id string) string {
		key, known := keys[id]
		if !known {
			key = natural.Key(name(id))
			keys[id] = key
		}
		return key
	}
}

// hit is a matching entry with its sort key.
type hit struct {
	key string
	*entry
}

// ranking keeps the first hits of an order without sorting all of them.
type ranking struct {
	descending bool
	keep       int // 0 is all
	hits       []hit
	trimmed    bool // hits[keep-1] is a bound: no later hit can be among the first
}

func (k *ranking) compare(a, b hit) int {
	if c := strings.Compare(a.key, b.key); c != 0 {
		if k.descending {
			return -c
		}
		return c
	}
	if c := strings.Compare(a.nameKey, b.nameKey); c != 0 {
		return c
	}
	return strings.Compare(a.id, b.id)
}

func (k *ranking) add(h hit) {
	if k.trimmed && k.compare(h, k.hits[k.keep-1]) > 0 {
		return
	}
	k.hits = append(k.hits, h)
	if k.keep > 0 && len(k.hits)/2 >= k.keep {
		k.hits, k.trimmed = k.first(), true
	}
}

// first returns the kept hits in order.
func (k *ranking) first() []hit {
	slices.SortFunc(k.hits, k.compare)
	if k.keep > 0 && len(k.hits) > k.keep {
		return k.hits[:k.keep]
	}
	return k.hits
}
