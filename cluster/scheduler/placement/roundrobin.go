package placement

import (
	"hash/maphash"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// RoundRobin gives the instances of a workload to the feasible nodes in turn, whatever else is
// placed between them.
type RoundRobin struct{}

// Name implements Policy.
func (RoundRobin) Name() cluster.PlacementPolicy { return cluster.PlaceRoundRobin }

// Choose implements Policy.
func (RoundRobin) Choose(nodes *Nodes) int {
	return nodes.first(nodes.cluster.turns.next(nodes.candidate.request))
}

// Explain implements Policy.
func (RoundRobin) Explain(*Nodes) string { return "the next node in turn" }

// turns is a tree of cursors: role, tenant, the class of nodes that a request can use, workload.
// With one cursor for all, two alternating workloads would each stay on one of two nodes. With one
// for each workload, all workloads with a single instance would go to the first node.
//
// A new cursor starts at its parent, and a parent follows its newest child. So workloads that are
// started one after the other form one unbroken rotation.
type turns struct {
	position int    // where the next search starts
	newest   *turns // the child that was added last
	// Children in two generations. When young is full it replaces old, which forgets the children
	// that were not used meanwhile. The bound is per parent, so no tenant evicts another's cursors.
	young, old map[uint64]*turns
}

// generation is the number of children in a generation of turns.
const generation = 1024

var seed = maphash.MakeSeed()

// path returns the keys of a request's cursors, from the top down.
func path(r *payload.PlacementRequest) [4]uint64 {
	class := maphash.Comparable(seed, [...]string{string(r.Kind), r.Node, r.Hostname, r.Beside}) + hashLabels(r.Labels)
	return [...]uint64{maphash.String(seed, string(r.Role)), maphash.String(seed, r.Tenant), class, maphash.String(seed, r.Workload)}
}

func hashLabels(labels map[string]string) (sum uint64) {
	for key, value := range labels {
		sum += maphash.Comparable(seed, [...]string{key, value})
	}
	return sum
}

func (t *turns) child(key uint64) *turns {
	if child := t.young[key]; child != nil {
		return child
	}
	return t.old[key]
}

// next returns the position at which the search for a request starts.
func (t *turns) next(request *payload.PlacementRequest) int {
	for _, key := range path(request) {
		child := t.child(key)
		if child == nil {
			break
		}
		t = child
	}
	return t.position
}

// advance records that a request went to the node at a position.
func (t *turns) advance(request *payload.PlacementRequest, position int) {
	keys := path(request)
	t.use(keys[0]).move(keys[1:], position+1) // the root stays at the first node
}

// move sets the cursor at the end of a path, and reports whether t followed it.
func (t *turns) move(keys []uint64, position int) bool {
	if len(keys) > 0 {
		if child := t.use(keys[0]); !child.move(keys[1:], position) || child != t.newest {
			return false
		}
	}
	t.position = position
	return true
}

// use finds or adds a child, and keeps it in the young generation.
func (t *turns) use(key uint64) *turns {
	if child := t.young[key]; child != nil {
		return child
	}
	child := t.old[key]
	if child == nil {
		child = &turns{}
		t.newest = child
	}
	if t.young == nil || len(t.young) == generation {
		t.young, t.old = map[uint64]*turns{}, t.young
	}
	t.young[key] = child
	return child
}
