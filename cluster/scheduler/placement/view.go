package placement

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"
)

// Nodes is what a Policy sees. It is only valid during the call.
type Nodes struct {
	cluster   *Cluster
	candidate candidate
	home      int    // position of the node that already has the instance, or -1
	class     uint64 // the request's bit in the memo, or 0
	refused   refusals
	policy    Policy
	now       time.Time
	scores    []scored // the feasible nodes that the policy compared, in its order
	peers     int      // the most instances of the request's service that a feasible node has
	fewest    int      // the fewest on a node that was passed over for them
	sparing   bool     // the search passes over nodes that are short of disk space
	spared    bool     // it has done so
}

const anyPeers = math.MaxInt

// Len is the number of nodes. Positions are 0 to Len()-1 and never change.
func (n *Nodes) Len() int { return len(n.cluster.nodes) }

// Last is the position of the node that the policy chose last.
func (n *Nodes) Last() int { return n.cluster.last[n.policy.Name()] }

// Feasible says whether the node can take the request, and records the filter that refused it. Ask
// once for each node.
func (n *Nodes) Feasible(position int) bool {
	c := &n.candidate
	c.node, c.own, c.has = n.cluster.nodes[position], none, position == n.home
	var refusedBy int
	if known := &n.cluster.memo.nodes[position]; known.passed&n.class != 0 && !c.has {
		refusedBy = lacking(c.wanted, known.free)
	} else {
		refusedBy = n.test(known)
	}
	if refusedBy >= 0 {
		n.refused[refusedBy]++
	}
	if refusedBy < 0 && n.sparing && c.shortOfSpace && !c.has {
		n.spared = true
		return false
	}
	return refusedBy < 0 && (n.peers == anyPeers || n.fewPeers())
}

// fewPeers reports whether the candidate has no more instances of the service than this search
// allows.
func (n *Nodes) fewPeers() bool {
	others := n.candidate.stayingPeers()
	if others > n.peers {
		n.fewest = min(n.fewest, others)
	}
	return others <= n.peers
}

// test applies all filters to the candidate, and notes in the memo if only its room can be lacking.
func (n *Nodes) test(known *memoized) (refusedBy int) {
	c := &n.candidate
	if c.has {
		c.own = c.holds[c.request.Instance].counts()
	}
	if c.request.Together != "" {
		c.own = c.own.Add(c.holds[kept(c.request)].counts())
	}
	refusedBy = c.test()
	if !c.has && (refusedBy < 0 || refusedBy >= memoryFilter) {
		known.passed, known.free = known.passed|n.class, c.free()
	}
	return refusedBy
}

// skipFull counts the nodes from start up to end that the memo knows to lack memory or vCPUs, and
// returns the position of the first other one. In a full cluster, a search is mostly this loop.
func (n *Nodes) skipFull(start, end int) int {
	if start <= n.home {
		end = min(end, n.home)
	}
	known, wanted, class := n.cluster.memo.nodes[start:end], n.candidate.wanted, n.class
	skipped, forMemory := 0, 0
	for ; skipped < len(known); skipped++ {
		k := &known[skipped]
		memory := short(wanted.MemoryMiB, k.free.MemoryMiB)
		if memory|short(wanted.CPU, k.free.CPU) == 0 || k.passed&class == 0 {
			break
		}
		forMemory += memory
	}
	n.refused[memoryFilter] += forMemory
	n.refused[cpuFilter] += skipped - forMemory
	return start + skipped
}

// Share is how much of the node that Feasible last accepted would be in use with the request: of
// its memory, vCPUs or disk, whichever is scarcest. 1 is all that may be promised.
func (n *Nodes) Share() float64 {
	c := &n.candidate
	taken := c.taken.Sub(c.own).Add(c.request.Resources)
	return max(part(taken.MemoryMiB, c.limit.MemoryMiB), part(taken.CPU, c.limit.CPU), part(taken.DiskMiB, c.limit.DiskMiB))
}

func part[T ~int64](taken, limit T) float64 {
	if limit <= 0 {
		return 0
	}
	return float64(taken) / float64(limit)
}

// compared is how many feasible nodes a scoring policy compares. More are better and slower.
const compared = 16

// scored is a feasible node as a policy rated it.
type scored struct {
	position   int
	share      float64 // see Nodes.Share
	cost       float64 // the lowest wins
	unmeasured bool    // the policy needs a sample and has none, so every other node ranks higher
}

func (a scored) compare(b scored) int {
	switch {
	case a.unmeasured == b.unmeasured:
		return cmp.Compare(a.cost, b.cost)
	case a.unmeasured:
		return 1
	}
	return -1
}

// best rates the first limit feasible nodes from position start on, and returns the best one or -1.
// Of equal nodes the first wins. rate sets the cost of the node that Feasible last accepted.
func (n *Nodes) best(start, limit int, rate func(*scored)) int {
	start, chosen := start%max(1, n.Len()), 0
	for _, span := range [...][2]int{{start, n.Len()}, {0, start}} {
		for position, end := span[0], span[1]; len(n.scores) < limit; position++ {
			if position = n.skipFull(position, end); position == end {
				break
			}
			if !n.Feasible(position) {
				continue
			}
			n.scores = append(n.scores, scored{position: position, share: n.Share()})
			last := len(n.scores) - 1
			if rate(&n.scores[last]); n.scores[last].compare(n.scores[chosen]) < 0 {
				chosen = last
			}
		}
	}
	if len(n.scores) == 0 {
		return -1
	}
	return n.scores[chosen].position
}

// first returns the first feasible node from position start on, or -1.
func (n *Nodes) first(start int) int { return n.best(start, 1, func(*scored) {}) }

// ranking returns the nodes that the policy compared, best first.
func (n *Nodes) ranking() []scored {
	return slices.SortedStableFunc(slices.Values(n.scores), scored.compare)
}

// among words the choice of a scoring policy, such as "the fullest of 16 nodes with room".
func (n *Nodes) among(superlative string) string {
	if len(n.scores) == 1 {
		return "the only node with room"
	}
	return "the " + superlative + " of " + strconv.Itoa(len(n.scores)) + " nodes with room"
}

// why explains the policy's choice. Tenants read it, so it does not say how full any node is.
func (n *Nodes) why() string {
	why := append(make([]byte, 0, 256), n.policy.Explain(n)...)
	why = append(append(append(why, " ("...), n.policy.Name()...), ')')
	if n.fewest != anyPeers {
		why = append(why, "; nodes with more instances of its service were passed over"...)
	}
	if n.spared {
		why = append(why, "; nodes that are short of disk space or have a bad disk were passed over"...)
	}
	if n.refused != (refusals{}) {
		why = n.refused.append(append(why, "; skipped: "...))
	}
	return string(why)
}
