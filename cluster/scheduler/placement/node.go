package placement

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// node is what is known of one node.
type node struct {
	id                  string
	position            int
	hostname            string
	labels              map[string]string
	state               cluster.NodeState
	known               bool // its inventory is complete since it connected
	shortOfSpace        bool
	allowed             set // roles that its certificate allows
	roles               set // allowed roles that it offers
	kinds               set
	architecture        cluster.Architecture
	features            []cluster.Feature
	storages            []cluster.Storage // shared ones that it reaches
	limit               cluster.Resources // what may be promised to instances
	taken               cluster.Resources // sum of its holds
	sample              sample            // its latest measured load
	cpuCost, memoryCost power             // cached for EPVM
	// number of holds with a reservation
	reservations int
	holds        map[string]hold // by instance
	members      map[group]int   // holds of each group
}

// group is a group of one tenant whose instances must not share a node, or should not because they
// belong to one service. Without a name there is no group.
type group struct{ tenant, name string }

// hold is an instance's share of a node: what the node reported, and what is reserved until it
// does. It has 128 bytes, the most that a map stores without an allocation.
type hold struct {
	group     group
	reported  bool
	resources cluster.Resources // as reported
	current   uint64            // generation as reported

	until     time.Time // end of the reservation; zero if there is none
	reserved  cluster.Resources
	requested uint64 // generation that the reservation is for
}

// counts is what the hold takes of the node. An instance that is there and will be started again
// counts once.
func (h hold) counts() cluster.Resources {
	var counted cluster.Resources
	if h.reported {
		counted = h.resources
	}
	if !h.until.IsZero() {
		counted.CPU = max(counted.CPU, h.reserved.CPU)
		counted.MemoryMiB = max(counted.MemoryMiB, h.reserved.MemoryMiB)
		counted.DiskMiB = max(counted.DiskMiB, h.reserved.DiskMiB)
	}
	return counted
}

func (h hold) empty() bool { return !h.reported && h.until.IsZero() }

func (h hold) unreserved() hold {
	h.until, h.reserved, h.requested = time.Time{}, none, 0
	return h
}

func (h hold) reservations() int {
	if h.until.IsZero() {
		return 0
	}
	return 1
}

// newest is the highest known generation of the instance.
func (h hold) newest() uint64 {
	if h.until.IsZero() {
		return h.current
	}
	return max(h.current, h.requested)
}

// free is what the node has left to promise.
func (n *node) free() cluster.Resources { return n.limit.Sub(n.taken) }

// set replaces an instance's hold. The caller has already looked up the present one.
func (n *node) set(instance string, before, h hold) {
	n.taken = n.taken.Sub(before.counts()).Add(h.counts())
	n.count(before.group, -1)
	n.reservations += h.reservations() - before.reservations()
	if h.empty() {
		delete(n.holds, instance)
		return
	}
	n.count(h.group, 1)
	n.holds[instance] = h
}

func (n *node) count(g group, change int) {
	if g.name == "" {
		return
	}
	if n.members[g] += change; n.members[g] == 0 {
		delete(n.members, g)
	}
}

// set is a small set of roles or kinds, one bit each.
type set uint8

var (
	roleBits = map[cluster.NodeRole]set{cluster.Compute: 1 << 0, cluster.Network: 1 << 1}
	kindBits = map[cluster.Kind]set{cluster.KindVM: 1 << 0, cluster.KindContainer: 1 << 1, cluster.KindProcess: 1 << 2, cluster.KindCNCI: 1 << 3}
)

func bits[T comparable](values []T, bit map[T]set) (all set) {
	for _, value := range values {
		all |= bit[value]
	}
	return all
}
