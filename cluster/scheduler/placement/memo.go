package placement

import (
	"hash/maphash"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// memo caches the results of the filters. Requests that differ only in their amounts form a class.
// Once a node has passed the other filters for a class, only its free room is compared, until its
// status changes. The entries are contiguous, so a search passes a full node in nanoseconds.
type memo struct {
	classes map[uint64]uint64 // hash of a class → its bit
	nodes   []memoized        // by position
}

type memoized struct {
	passed uint64            // a bit for each class
	free   cluster.Resources // valid if passed is not 0
}

// maxClasses is the number of bits in memoized.passed. One more class empties the memo.
const maxClasses = 64

// class makes room for count nodes, and returns the bit of a request's class. It returns 0 for a
// request that names nodes or depends on other instances.
func (m *memo) class(r *payload.PlacementRequest, count int) uint64 {
	m.nodes = append(m.nodes, make([]memoized, count-len(m.nodes))...)
	if r.Node != "" || r.Hostname != "" || r.Beside != "" || r.Together != "" || r.Spread != "" || len(r.Avoid) > 0 || len(r.Grants) > 0 {
		return 0
	}
	hash := maphash.Comparable(seed, [...]string{string(r.Role), string(r.Kind), string(r.Storage), string(r.Architecture)}) + hashLabels(r.Labels)
	for _, feature := range r.Features {
		hash += maphash.String(seed, string(feature))
	}
	bit := m.classes[hash]
	if bit == 0 {
		if m.classes == nil || len(m.classes) == maxClasses {
			m.classes = map[uint64]uint64{}
			clear(m.nodes)
		}
		bit = 1 << len(m.classes)
		m.classes[hash] = bit
	}
	return bit
}

// forget drops what is known of a node whose status has changed.
func (m *memo) forget(n *node) {
	if n.position < len(m.nodes) {
		m.nodes[n.position].passed = 0
	}
}

// update follows a change of a node's free room.
func (m *memo) update(n *node) {
	if n.position < len(m.nodes) {
		m.nodes[n.position].free = n.free()
	}
}
