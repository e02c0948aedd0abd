// Package view is the gossip protocol of edge mode: what one member knows of the others, whom it
// swaps entries with, and where it tries to place a container.
//
// The package does no I/O and reads no clock, so the daemon and the simulation run the same code.
// Every now is the time since any fixed moment on the caller's monotonic clock. A View and its
// Searches are not safe for concurrent use.
package view

import (
	"math"
	"math/rand/v2"
	"time"
)

// Parameters of the protocol.
const (
	Size     = 64               // entries in a view
	SwapSize = 16               // entries in a message, including the sender's own
	Interval = 10 * time.Second // between a member's rounds
	MaxAge   = 10 * time.Minute // after which an entry is dropped

	// greetPause replaces Interval while a small edge has members that this one has not met.
	greetPause = 100 * time.Millisecond
	// A member is undialable after this many successful calls without one from another member,
	// if they took at least as many Intervals.
	undialableAfter = 18
)

// Config describes the member that owns a view.
type Config[I, A comparable] struct {
	ID   I
	Addr A
	Seed uint64
	// Accept, if set, rejects the entries for which it returns false. See Routable.
	Accept func(I, A) bool
}

// View is one member's knowledge of up to Size others. No two entries share an id or an address.
type View[I, A comparable] struct {
	id     I
	addr   A
	room   Room
	cpus   uint8
	accept func(I, A) bool
	random rand.PCG

	greetings  int           // how many more rounds may be greetings
	greeted    bool          // the current round is a greeting
	calls      int           // successful calls since lastCalled
	lastCalled time.Duration // when another member last reached this one

	table[I, A]
}

// New returns an empty view of a member that has no room.
func New[I, A comparable](c Config[I, A]) *View[I, A] {
	v := new(View[I, A])
	v.Reset(c)
	return v
}

// Reset makes v what New returns.
func (v *View[I, A]) Reset(c Config[I, A]) {
	*v = View[I, A]{id: c.ID, addr: c.Addr, accept: c.Accept, greetings: Size}
	v.random.Seed(c.Seed, c.Seed*0x9e3779b97f4a7c15+1)
}

// SetRoom records what this member has free.
func (v *View[I, A]) SetRoom(free Room) {
	v.room = free
	v.cpus = max(v.cpus, uint8(min(free.MilliCPUs/1000, math.MaxUint8)))
}

// Self returns this member's own entry.
func (v *View[I, A]) Self(now time.Duration) Entry[I, A] {
	return Entry[I, A]{
		ID:         v.id,
		Addr:       v.addr,
		Room:       v.room,
		CPUs:       v.cpus,
		Undialable: v.calls >= undialableAfter && now-v.lastCalled >= undialableAfter*Interval,
	}
}

// Known is an entry together with what this member has observed.
type Known[I, A comparable] struct {
	Entry[I, A]
	Met    bool // it has exchanged a message with this member, and no call has failed since
	Silent bool // the last call to it failed
}

// Members appends the other members that are known to list, in no particular order.
func (v *View[I, A]) Members(now time.Duration, list []Known[I, A]) []Known[I, A] {
	at := v.expire(now)
	for i := range v.n {
		if s := v.slots[i].status; s != left {
			list = append(list, Known[I, A]{Entry: v.slots[i].entry(at), Met: s == met, Silent: s == silent})
		}
	}
	return list
}

// Partner starts a round and returns the member to swap with, or false if none is known.
//
// A view that is not full holds the whole edge. Its owner first greets the members that it has not
// met, which announces a newcomer to everyone, and keeps trying silent ones, which heals
// partitions.
func (v *View[I, A]) Partner(now time.Duration) (Entry[I, A], bool) {
	at := v.expire(now)
	i := -1
	switch {
	case v.greeting():
		v.greetings--
		v.greeted = true
		i = v.pick(func(s *slot[I, A]) bool { return s.status == heard })
	case v.full():
		i = v.pick((*slot[I, A]).alive)
	case v.intn(4) > 0: // silent and invented members get at most every fourth round
		i = v.pick(func(s *slot[I, A]) bool { return s.status == met })
	}
	if i < 0 {
		i = v.pick(func(s *slot[I, A]) bool { return s.status != left })
	}
	if i < 0 {
		return Entry[I, A]{}, false
	}
	return v.slots[i].entry(at), true
}

// Pause ends a round and returns the time until the next one. Greetings are extra rounds. Each
// Interval earns one, so invented members can at most double the long-term rate of rounds.
func (v *View[I, A]) Pause() time.Duration {
	if v.greeted || v.greeting() {
		v.greeted = false
		return greetPause
	}
	v.greetings = min(v.greetings+1, Size)
	return Interval
}

func (v *View[I, A]) greeting() bool {
	if v.full() || v.greetings == 0 {
		return false
	}
	for i := range v.n {
		if v.slots[i].status == heard {
			return true
		}
	}
	return false
}

// Failed records that a call to a member failed, or that another member answered at its address.
// The entry is neither used nor passed on until the member has issued a newer one.
func (v *View[I, A]) Failed(now time.Duration, id I) {
	if s := v.byID(id); s != nil && s.status != left {
		s.status, s.failed = silent, stampOf(now)
	}
}

// Left records that a member has announced its own exit.
func (v *View[I, A]) Left(now time.Duration, id I) {
	if s := v.byID(id); s != nil {
		s.status, s.failed, s.renewed = left, stampOf(now), stampOf(now)
	}
}

// pick returns the first slot that suits, from a random one on, or -1.
func (v *View[I, A]) pick(suits func(*slot[I, A]) bool) int {
	start := v.intn(v.n)
	for step := range v.n {
		if i := (start + step) % v.n; suits(&v.slots[i]) {
			return i
		}
	}
	return -1
}

func (v *View[I, A]) intn(n int) int { return int(v.random.Uint64() >> 32 * uint64(n) >> 32) }
