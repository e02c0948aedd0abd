// Package fair makes tenants take turns. A loop that works for several tenants takes its work from
// a [Queue], and goroutines that compete for a resource wait for [Slots]. In both, a tenant's wait
// depends on how many other tenants wait, and not on how much work they have.
// A [Throttle] leaves the others processor time, too.
package fair

import (
	"container/list"
	"maps"
	"slices"
)

// Queue holds distinct items, first in, first out for each tenant, and serves the tenants round
// robin. The zero value is empty. It must not be copied, and is not safe for concurrent use.
type Queue[T comparable] struct {
	lanes map[string]*lane
	turns list.List // of *lane
	items map[T]entry
	// served has had the last turn. It moves to the back only at the next turn, so that a tenant
	// who arrives in between goes first.
	served *lane
}

// lane holds the items of one tenant, and exists only while there are any.
type lane struct {
	tenant string
	items  list.List
	turn   *list.Element
}

type entry struct {
	lane    *lane
	element *list.Element
}

// Add appends an item to its tenant's. An item that is already queued keeps its place.
func (q *Queue[T]) Add(tenant string, item T) {
	if _, queued := q.items[item]; queued {
		return
	}
	if q.items == nil {
		q.items, q.lanes = map[T]entry{}, map[string]*lane{}
	}
	l := q.lanes[tenant]
	if l == nil {
		l = &lane{tenant: tenant}
		l.turn, q.lanes[tenant] = q.turns.PushBack(l), l
	}
	q.items[item] = entry{l, l.items.PushBack(item)}
}

// Remove removes an item if it is queued.
func (q *Queue[T]) Remove(item T) {
	e, queued := q.items[item]
	if !queued {
		return
	}
	delete(q.items, item)
	e.lane.items.Remove(e.element)
	if e.lane.items.Len() == 0 {
		q.turns.Remove(e.lane.turn)
		delete(q.lanes, e.lane.tenant)
	}
	if len(q.items) == 0 { // maps never shrink
		q.items, q.lanes, q.served = nil, nil, nil
	}
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return len(q.items) }

// LenOf returns the number of a tenant's items.
func (q *Queue[T]) LenOf(tenant string) int {
	if l := q.lanes[tenant]; l != nil {
		return l.items.Len()
	}
	return 0
}

// Next removes and returns the oldest item of the tenant whose turn it is. It reports false if the
// queue is empty.
func (q *Queue[T]) Next() (tenant string, item T, ok bool) {
	return q.NextOf(func(string) bool { return true })
}

// NextOf is Next among the eligible tenants. The others keep their places.
func (q *Queue[T]) NextOf(eligible func(tenant string) bool) (tenant string, item T, ok bool) {
	if q.served != nil {
		q.turns.MoveToBack(q.served.turn) // does nothing if the lane has been removed
		q.served = nil
	}
	for turn := q.turns.Front(); turn != nil; turn = turn.Next() {
		if l := turn.Value.(*lane); eligible(l.tenant) {
			q.served, item = l, l.items.Front().Value.(T)
			q.Remove(item)
			return l.tenant, item, true
		}
	}
	return "", item, false
}

// Take removes and returns the items of that many rounds, in each of which every tenant has one
// turn.
func (q *Queue[T]) Take(rounds int) (items []T) {
	for ; rounds > 0 && q.Len() > 0; rounds-- {
		for range len(q.lanes) {
			_, item, _ := q.Next()
			items = append(items, item)
		}
	}
	return items
}

// Interleave returns the keys of a map from ids to tenants, sorted for each tenant, in the order in
// which a Queue would serve them.
func Interleave(tenants map[string]string) []string {
	var q Queue[string]
	for _, id := range slices.Sorted(maps.Keys(tenants)) {
		q.Add(tenants[id], id)
	}
	return q.Take(len(tenants))
}
