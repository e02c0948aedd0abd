package service

import (
	"cmp"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// roster is a service with its instances.
type roster struct {
	service  cluster.Service
	members  []*member // in order of their numbers
	byNumber map[int]*member
}

// newRoster takes the members over. It has its own copy of the service's numbers.
func newRoster(service cluster.Service, members []member) *roster {
	service.Numbers = slices.Clone(service.Numbers)
	r := &roster{service: service, byNumber: make(map[int]*member, len(members))}
	needs := changesTo(service.Current)
	for k := range members {
		m := &members[k]
		if m.needs = needs(&m.Instance); m.misplaced {
			m.needs = replace
		}
		r.members, r.byNumber[m.Number] = append(r.members, m), m
	}
	slices.SortFunc(r.members, func(a, b *member) int { return a.Number - b.Number })
	return r
}

func (r *roster) wants(number int) bool {
	_, found := slices.BinarySearch(r.service.Numbers, number)
	return found
}

func (r *roster) add(number int) {
	if at, found := slices.BinarySearch(r.service.Numbers, number); !found {
		r.service.Numbers = slices.Insert(r.service.Numbers, at, number)
	}
}

func (r *roster) drop(number int) {
	if at, found := slices.BinarySearch(r.service.Numbers, number); found {
		r.service.Numbers = slices.Delete(r.service.Numbers, at, at+1)
	}
}

// counted are the service's numbers without those whose instances are lost.
func (r *roster) counted() []int {
	return slices.DeleteFunc(slices.Clone(r.service.Numbers), func(number int) bool {
		m := r.byNumber[number]
		return m != nil && m.lostTo(&r.service)
	})
}

// staying are the instances that have a number, and are neither leaving nor lost.
func (r *roster) staying() (members []*member) {
	for _, m := range r.members {
		if r.wants(m.Number) && !m.leaving() && !m.lostTo(&r.service) {
			members = append(members, m)
		}
	}
	return members
}

// vacant reports whether a number waits for its next instance.
func (r *roster) vacant(number int) bool {
	m := r.byNumber[number]
	return m == nil || m.leaving()
}

// nextNumber is the lowest free number after another one. A service with lasting volumes rather
// waits for a number whose instance is leaving, because the volumes are that number's.
func (r *roster) nextNumber(after int, taken func(int) bool) int {
	waits := hasLastingVolumes(r.service.Current.Spec)
	for number := after + 1; ; number++ {
		m := r.byNumber[number]
		if !r.wants(number) && (m == nil || waits && m.leaving()) && !taken(number) {
			return number
		}
	}
}

// expendable sorts numbers in the order in which the service gives them up: those without an
// instance, then unready instances, then outdated ones, then the highest. A service with lasting
// volumes goes by number alone, so that a count always means the same volumes.
func (r *roster) expendable(numbers []int) []int {
	byNumber := hasLastingVolumes(r.service.Current.Spec)
	return slices.SortedFunc(slices.Values(numbers), func(a, b int) int {
		if byNumber {
			return b - a
		}
		if r.vacant(a) || r.vacant(b) {
			return cmp.Or(first(r.vacant(a), r.vacant(b)), b-a)
		}
		x, y := r.byNumber[a], r.byNumber[b]
		return cmp.Or(first(!x.good(), !y.good()), first(x.outdated(), y.outdated()), first(x.evacuating, y.evacuating), b-a)
	})
}

func count(members []*member, holds func(*member) bool) (n int) {
	for _, m := range members {
		if holds(m) {
			n++
		}
	}
	return n
}
