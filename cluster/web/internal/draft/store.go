package draft

import (
	"slices"
	"sync"
	"time"
)

// Bounds of a [Store]. Each value counts as at least minSize, which bounds their number.
const (
	KeptFor = 2 * time.Hour // after the last use

	MaxUserBytes   = 32 << 20
	MaxTenantBytes = 64 << 20
	MaxBytes       = 256 << 20
	minSize        = 512 << 10
)

// Owner is the only one who can get a value.
type Owner struct{ Session, User, Tenant string }

// Store keeps values in memory for a while. To make room, it drops the least recently used value of
// whoever holds the most, so nobody can displace a more modest user or tenant. The zero value is
// empty.
type Store[T any] struct {
	mu   sync.Mutex
	kept []*kept[T] // least recently used first
}

type kept[T any] struct {
	Owner
	id     string
	value  T
	size   int
	expiry *time.Timer
}

// Put adds or replaces a value.
func (s *Store[T]) Put(owner Owner, id string, value T, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(s.find(owner, id))
	k := &kept[T]{Owner: owner, id: id, value: value, size: max(size, minSize)}
	k.expiry = time.AfterFunc(KeptFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.drop(k)
	})
	s.kept = append(s.kept, k)
	s.shrink(MaxUserBytes, func(o Owner) bool { return o.User == owner.User })
	s.shrink(MaxTenantBytes, func(o Owner) bool { return o.Tenant == owner.Tenant })
	s.shrink(MaxBytes, func(Owner) bool { return true })
}

// Get returns a value, and keeps it for longer.
func (s *Store[T]) Get(owner Owner, id string) (value T, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.find(owner, id)
	if k == nil {
		return value, false
	}
	s.drop(k)
	s.kept = append(s.kept, k)
	k.expiry.Reset(KeptFor)
	return k.value, true
}

// Delete drops a value.
func (s *Store[T]) Delete(owner Owner, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(s.find(owner, id))
}

func (s *Store[T]) find(owner Owner, id string) *kept[T] {
	if at := slices.IndexFunc(s.kept, func(k *kept[T]) bool { return k.Owner == owner && k.id == id }); at >= 0 {
		return s.kept[at]
	}
	return nil
}

func (s *Store[T]) drop(k *kept[T]) {
	if k != nil {
		k.expiry.Stop()
		s.kept = slices.DeleteFunc(s.kept, func(other *kept[T]) bool { return other == k })
	}
}

// shrink drops values of some owners until they fit into a limit together.
func (s *Store[T]) shrink(limit int, concerns func(Owner) bool) {
	for {
		total, byTenant, byUser := 0, map[string]int{}, map[[2]string]int{}
		some := slices.DeleteFunc(slices.Clone(s.kept), func(k *kept[T]) bool { return !concerns(k.Owner) })
		for _, k := range some {
			total += k.size
			byTenant[k.Tenant] += k.size
			byUser[[2]string{k.Tenant, k.User}] += k.size
		}
		if total <= limit {
			return
		}
		s.drop(slices.MaxFunc(some, func(a, b *kept[T]) int { // the first of equals
			if a.Tenant != b.Tenant {
				return byTenant[a.Tenant] - byTenant[b.Tenant]
			}
			return byUser[[2]string{a.Tenant, a.User}] - byUser[[2]string{b.Tenant, b.User}]
		}))
	}
}
