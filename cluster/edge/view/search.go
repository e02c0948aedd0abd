package view

import (
	"slices"
	"time"
)

const (
	// Patience is how long a search goes on.
	Patience = 30 * time.Second

	firstWait = time.Second // after the first pass; it doubles up to maxWait
	maxWait   = 8 * time.Second
	// maxQueries bounds the queries of one pass in an edge that is larger than a view.
	maxQueries = 16
	// maxCalls bounds all calls of one pass, whatever the replies claim.
	maxCalls = 2 * Size
)

// Request describes containers that need one host.
type Request[I comparable] struct {
	Need Room
	// Avoid lists members to use only if no other has room. The more often a member is listed, the
	// later it is tried, so listing the host of each earlier container spreads them evenly.
	Avoid []I
	// Exclude lists members that must not be used.
	Exclude []I
}

// Action is the kind of a Step.
type Action int

// Actions, with the method of Search that takes the outcome of each.
const (
	Local  Action = iota // place on this member; after a refusal, just call Next
	Place                // ask Member to host: Accepted, Refused or Failed
	Query                // swap with Member, sending what Offer fills in: Answered or Failed
	Wait                 // sleep for Delay
	GiveUp               // no member has room
)

// Step is what a search needs done next.
type Step[I, A comparable] struct {
	Action Action
	Member Entry[I, A]
	Delay  time.Duration
}

// Search is the order in which a member looks for a host. It makes passes until Patience ends.
// A pass tries this member, then the entries that have room. When there are none, it queries other
// members, whose replies bring their own room up to date and name members that have enough.
type Search[I, A comparable] struct {
	view     *View[I, A]
	request  Request[I]
	deadline time.Duration
	wait     time.Duration
	current  I // the member of the last step

	// The state of one pass.
	asked     []I // to host
	queried   []I
	tolerance int // how often a host may be listed in Avoid
}

// Search starts a search.
func (v *View[I, A]) Search(now time.Duration, r Request[I]) *Search[I, A] {
	return &Search[I, A]{view: v, request: r, deadline: now + Patience, wait: firstWait}
}

// Next returns the next step. Call SetRoom first if this member's room may have changed.
func (s *Search[I, A]) Next(now time.Duration) Step[I, A] {
	if now >= s.deadline {
		return Step[I, A]{Action: GiveUp}
	}
	if len(s.asked)+len(s.queried) < maxCalls {
		if step, ok := s.call(now); ok {
			s.current = step.Member.ID
			if step.Action == Query {
				s.queried = append(s.queried, s.current)
			} else {
				s.asked = append(s.asked, s.current)
			}
			return step
		}
	}
	delay := s.wait
	if now+delay >= s.deadline {
		return Step[I, A]{Action: GiveUp}
	}
	s.wait = min(2*delay, maxWait)
	s.asked, s.queried, s.tolerance = s.asked[:0], s.queried[:0], 0
	return Step[I, A]{Action: Wait, Delay: delay}
}

// call chooses the next member to call in this pass.
func (s *Search[I, A]) call(now time.Duration) (Step[I, A], bool) {
	v := s.view
	at := v.expire(now)
	for {
		if v.room.Holds(s.request.Need) && s.allowed(v.self.id) {
			return Step[I, A]{Action: Local, Member: v.Self(now)}, true
		}
		if i := s.host(at); i >= 0 {
			return Step[I, A]{Action: Place, Member: v.entry(at, i)}, true
		}
		if i := s.informant(false); i >= 0 {
			return Step[I, A]{Action: Query, Member: v.entry(at, i)}, true
		}
		if s.tolerance >= len(s.request.Avoid) {
			break
		}
		s.tolerance++
	}
	// Silent members come last, because each may cost a timeout.
	if i := s.informant(true); i >= 0 {
		return Step[I, A]{Action: Query, Member: v.entry(at, i)}, true
	}
	return Step[I, A]{}, false
}

// allowed reports whether a member may still be asked to host in this pass.
func (s *Search[I, A]) allowed(id I) bool {
	listed := 0
	for _, avoid := range s.request.Avoid {
		if avoid == id {
			listed++
		}
	}
	return listed <= s.tolerance && !slices.Contains(s.asked, id) && !slices.Contains(s.request.Exclude, id)
}

// host returns the slot that fits most tightly, or -1. Best fit keeps the rare large rooms for large
// requests, and puts a member that exaggerates its room last.
func (s *Search[I, A]) host(at stamp) int {
	v, need := s.view, s.request.Need
	best, bestWaste := -1, int64(0)
	for i := range v.n {
		slot := &v.slots[i]
		if !slot.hosts(need) || !s.allowed(v.keys[i].id) {
			continue
		}
		// A CPU counts as much as a GiB. The class breaks ties, and then the age.
		spare := slot.room.Minus(need)
		waste := 2 * (int64(spare.MilliCPUs) + int64(spare.MemoryMiB))
		if slot.room.High {
			waste++
		}
		waste = waste<<20 + int64(at.since(slot.renewed))
		if best < 0 || waste < bestWaste {
			best, bestWaste = i, waste
		}
	}
	return best
}

// informant returns a slot to query, or -1. In a small edge, every member that could host is queried
// once in each pass, so stale room never makes a request wait.
func (s *Search[I, A]) informant(trySilent bool) int {
	v := s.view
	if v.full() && len(s.queried) >= maxQueries {
		return -1
	}
	start := v.intn(v.n)
	for step := range v.n {
		i := (start + step) % v.n
		slot, id := &v.slots[i], v.keys[i].id
		switch {
		case slot.status == left, slot.status == silent && !trySilent, slot.undialable && !trySilent:
		case slices.Contains(s.queried, id), !s.allowed(id):
		default:
			return i
		}
	}
	return -1
}

// Offer fills out with the message of a Query. Sent along with a Place, it lets a host that refuses
// name others that have room.
func (s *Search[I, A]) Offer(now time.Duration, out *Message[I, A]) {
	s.view.Offer(now, out)
	out.Want = s.request.Need
}

// Answered takes the reply to a Query, checked as for View.Merge.
func (s *Search[I, A]) Answered(now time.Duration, reply *Message[I, A]) {
	s.view.replied(now, reply, s.request.Need)
}

// Accepted ends the search. reply is the host's half of a swap, made after it decided, or nil.
func (s *Search[I, A]) Accepted(now time.Duration, reply *Message[I, A]) {
	if reply != nil {
		s.view.Merge(now, reply)
	} else {
		s.take(now, s.request.Need)
	}
}

// Refused records a refusal. reply is as for Accepted. Without one, the host counts as full.
func (s *Search[I, A]) Refused(now time.Duration, reply *Message[I, A]) {
	if reply != nil {
		s.Answered(now, reply)
	} else {
		s.take(now, Room{MilliCPUs: maxAmount, MemoryMiB: maxAmount})
	}
}

// take reduces the room of the member that has just answered.
func (s *Search[I, A]) take(now time.Duration, amount Room) {
	if i := s.view.index(s.current); i >= 0 {
		slot := &s.view.slots[i]
		slot.room, slot.renewed = slot.room.Minus(amount), stampOf(now)
	}
}

// Failed records that the member of the last step could not be reached.
func (s *Search[I, A]) Failed(now time.Duration) {
	s.view.Failed(now, s.current)
	s.asked = append(s.asked, s.current)
}
