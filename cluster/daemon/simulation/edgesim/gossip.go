package edgesim

import (
	"math/rand/v2"
	"sync"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// traffic counts what is sent.
type traffic struct {
	messages int64 // including dials to members that are gone
	bodies   int64 // messages that carry half of a swap
	entries  int64 // in those, besides the senders' own
}

// network delivers messages for one goroutine.
type network struct {
	world          *world
	random         *rand.Rand
	request, reply message
	sent           traffic
}

// send counts a message, and reports whether it arrives.
func (n *network) send(m *message) bool {
	n.sent.messages++
	n.sent.bodies++
	n.sent.entries += int64(len(m.Entries))
	return n.world.config.Loss == 0 || n.random.Float64() >= n.world.config.Loss
}

// call sends n.request, and reports whether it arrives.
func (n *network) call(to id) bool {
	if !n.world.alive(to) {
		n.sent.messages++
		return false
	}
	return n.send(&n.request)
}

// answer has a member answer n.request, and reports whether n.reply arrives.
func (n *network) answer(by id) bool {
	n.world.views[by.index()].Answer(n.world.now, &n.request, &n.reply)
	return n.send(&n.reply)
}

// swap runs one swap, and reports whether it succeeded.
func (n *network) swap(from int, to id) bool {
	v, now := &n.world.views[from], n.world.now
	v.Offer(now, &n.request)
	if !n.call(to) || !n.answer(to) {
		v.Failed(now, to)
		return false
	}
	v.Merge(now, &n.reply)
	return true
}

// shardCount is fixed, so that results do not depend on the number of cores. It is a power of two.
const shardCount = 8

// shard holds the rounds of the members whose index is the same modulo shardCount.
type shard struct {
	network
	due   []int32
	calls [shardCount][]round // by the partner's shard
	_     [64]byte            // keeps the next shard off this cache line
}

type round struct {
	from int32
	to   id
}

// gossip runs the rounds that are due in this tick. Members that ask for a short pause, because
// they are greeting others, go again within the tick.
func (w *world) gossip() {
	const ticksPerRound = int(view.Interval / tick)
	phase, due := int(w.now/tick)%ticksPerRound, 0
	for first := phase * shardCount; first < len(w.members); first += ticksPerRound * shardCount {
		for i := first; i < min(first+shardCount, len(w.members)); i++ {
			s := &w.shards[i%shardCount]
			s.due = append(s.due, int32(i))
			due++
		}
	}
	for due > 0 {
		parallel := due >= 256
		w.eachShard(parallel, func(a int) { w.shards[a].choosePartners() })
		// A swap changes two views. For each distance, the pairs (a, a^distance) are disjoint, so
		// they run side by side without locks.
		for distance := range shardCount {
			w.eachShard(parallel, func(a int) {
				if b := a ^ distance; a <= b {
					w.shards[a].swapWith(b)
					w.shards[b].swapWith(a)
				}
			})
		}
		due = 0
		for i := range w.shards {
			due += len(w.shards[i].due)
		}
	}
}

func (w *world) eachShard(parallel bool, do func(int)) {
	var group sync.WaitGroup
	for a := range shardCount {
		if parallel {
			group.Go(func() { do(a) })
		} else {
			do(a)
		}
	}
	group.Wait()
}

func (s *shard) choosePartners() {
	for _, i := range s.due {
		if partner, ok := s.world.views[i].Partner(s.world.now); ok {
			calls := &s.calls[partner.Addr.index()%shardCount]
			*calls = append(*calls, round{i, partner.Addr})
		}
	}
	s.due = s.due[:0]
}

func (s *shard) swapWith(other int) {
	for _, r := range s.calls[other] {
		s.swap(int(r.from), r.to)
		if s.world.views[r.from].Pause() < view.Interval {
			s.due = append(s.due, r.from)
		}
	}
	s.calls[other] = s.calls[other][:0]
}
