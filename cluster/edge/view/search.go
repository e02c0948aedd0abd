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

	// maxCalls bounds a pass, whatever the replies claim. It allows a query and a request for each
	// member of a small edge.
	maxCalls = 2 * Size

	// In a large edge, each reply draws on another Size entries. A pass makes no query after this
	// many calls. Later passes make few, because gossip brings the news of a freed room.
	firstQueries = 16
	laterQueries = 2
	extraCalls   = 2 // for the hosts that the last queries found
	// thriftyQueries are made before a request takes a room that is much too large.
	thriftyQueries = 3

	// maxFailures is how many calls may fail before a small edge leaves hearsay until last.
	maxFailures = 2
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
	need     Room
	avoid    map[I]int // how often each member is listed
	most     int       // the highest count in avoid
	exclude  []I
	deadline time.Duration
	wait     time.Duration
	current  I // the member of the last step
	failures int

	// The state of one pass.
	asked     []I // to host
	queried   []I
	calls     int
	queries   int // the bound in a large edge
	tolerance int // how often a host may be listed in avoid
}

// Search starts a search.
func (v *View[I, A]) Search(now time.Duration, r Request[I]) *Search[I, A] {
	s := &Search[I, A]{
		view:     v,
		need:     r.Need,
		exclude:  r.Exclude,
		deadline: now + Patience,
		wait:     firstWait,
		queries:  firstQueries,
	}
	if len(r.Avoid) > 0 {
		s.avoid = map[I]int{}
	}
	for _, id := range r.Avoid {
		s.avoid[id]++
		s.most = max(s.most, s.avoid[id])
	}
	return s
}

// Next returns the next step. Call SetRoom first if this member's room may have changed.
func (s *Search[I, A]) Next(now time.Duration) Step[I, A] {
	if now >= s.deadline {
		return Step[I, A]{Action: GiveUp}
	}
	at := s.view.expire(now)
	action, slot := s.choose(at)
	switch action {
	case Local:
		s.asked = append(s.asked, s.view.id)
		return Step[I, A]{Action: Local, Member: s.view.Self(now)}
	case Place:
		s.asked = append(s.asked, slot.id)
	case Query:
		s.queried = append(s.queried, slot.id)
	default:
		return s.endPass(now)
	}
	s.calls++
	s.current = slot.id
	return Step[I, A]{Action: action, Member: slot.entry(at)}
}

func (s *Search[I, A]) endPass(now time.Duration) Step[I, A] {
	delay := s.wait
	if now+delay >= s.deadline {
		return Step[I, A]{Action: GiveUp}
	}
	s.wait, s.queries = min(2*delay, maxWait), laterQueries
	s.asked, s.queried, s.calls, s.tolerance = s.asked[:0], s.queried[:0], 0, 0
	return Step[I, A]{Action: Wait, Delay: delay}
}

// choose returns the next action of this pass, or Wait if none is left.
func (s *Search[I, A]) choose(at stamp) (Action, *slot[I, A]) {
	v := s.view
	for {
		// In a small edge this member comes first. In a large one it yields to a better fit.
		action, host, room := Wait, s.host(at), v.room
		if host != nil {
			action = Place
		}
		if room.Holds(s.need) && s.allowed(v.id) && (host == nil || !v.full() || s.cost(room, v.cpus) <= s.cost(host.room, host.cpus)) {
			action = Local
		} else if host != nil {
			room = host.room
		}
		if action == Wait || v.full() && len(s.queried) < thriftyQueries && s.wasteful(room) {
			if informant := s.informant(s.promising); informant != nil {
				return Query, informant
			}
		}
		if action != Wait {
			return action, host
		}
		if s.tolerance == s.most {
			break
		}
		s.tolerance++
	}
	// The others come last, because each may cost a timeout.
	if informant := s.informant(func(slot *slot[I, A]) bool { return slot.status != left }); informant != nil {
		return Query, informant
	}
	return Wait, nil
}

// allowed reports whether a member may still be asked to host in this pass.
func (s *Search[I, A]) allowed(id I) bool {
	return s.avoid[id] <= s.tolerance && !slices.Contains(s.asked, id) && !slices.Contains(s.exclude, id)
}

// promising reports whether a call to a member is likely to be answered.
func (s *Search[I, A]) promising(slot *slot[I, A]) bool {
	return !slot.undialable &&
		(slot.status == met || slot.status == heard && (s.view.full() || s.failures < maxFailures))
}

// host returns the slot that costs least, or nil. Among equals, it returns the freshest.
func (s *Search[I, A]) host(at stamp) (best *slot[I, A]) {
	v := s.view
	if s.calls >= maxCalls || v.full() && s.calls >= s.queries+extraCalls+s.tolerance {
		return nil
	}
	var least int64
	for i := range v.n {
		slot := &v.slots[i]
		if !slot.room.Holds(s.need) || !s.promising(slot) || !s.allowed(slot.id) {
			continue
		}
		if cost := s.cost(slot.room, slot.cpus)*int64(maxAgeMillis) + int64(at.since(slot.renewed)); best == nil || cost < least {
			best, least = slot, cost
		}
	}
	return best
}

// worth ranks rooms. A CPU counts as much as a GiB. The high class nearly doubles both. Taking the
// least keeps fast CPUs and large rooms for the requests that need them, and puts a member that
// exaggerates its room last.
func (s *Search[I, A]) worth(r Room) int64 {
	amount := int64(r.MilliCPUs)
	if s.need.MemoryMiB > 0 {
		amount += int64(r.MemoryMiB)
	}
	if r.High {
		return amount * 19 / 10
	}
	return amount
}

// cost is the worth of a room, plus a little for each CPU of its member that is in use. A gap on a
// large member is best left empty, because it grows into a large room when a container stops.
func (s *Search[I, A]) cost(r Room, cpus uint8) int64 {
	return s.worth(r) + max(int64(cpus)*1000-int64(r.MilliCPUs), 0)/8
}

// wasteful reports whether r is a large room that is worth twice the request.
func (s *Search[I, A]) wasteful(r Room) bool {
	return r.MilliCPUs > 2000 && s.worth(r) >= 2*s.worth(s.need)
}

// informant returns a slot to query, or nil. In a small edge, every member that may host is queried
// once in each pass, so stale room never makes a request wait.
func (s *Search[I, A]) informant(suits func(*slot[I, A]) bool) *slot[I, A] {
	v := s.view
	if s.calls >= maxCalls || v.full() && s.calls >= s.queries {
		return nil
	}
	i := v.pick(func(slot *slot[I, A]) bool {
		return suits(slot) && s.allowed(slot.id) && !slices.Contains(s.queried, slot.id)
	})
	if i < 0 {
		return nil
	}
	return &v.slots[i]
}

// Offer fills out with the message of a Query. Sent along with a Place, it lets a host that refuses
// name others that have room.
func (s *Search[I, A]) Offer(now time.Duration, out *Message[I, A]) {
	s.view.Offer(now, out)
	out.Want = s.need
}

// Answered takes the reply to a Query, checked as for View.Merge.
func (s *Search[I, A]) Answered(now time.Duration, reply *Message[I, A]) {
	s.view.replied(now, reply, s.need)
}

// Accepted ends the search. reply is the host's half of a swap, made after it decided, or nil.
func (s *Search[I, A]) Accepted(now time.Duration, reply *Message[I, A]) {
	if reply != nil {
		s.view.Merge(now, reply)
	} else {
		s.take(now, s.need)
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
	if slot := s.view.byID(s.current); slot != nil {
		slot.room, slot.renewed = slot.room.Minus(amount), stampOf(now)
	}
}

// Failed records that the member of the last step could not be reached.
func (s *Search[I, A]) Failed(now time.Duration) {
	s.view.Failed(now, s.current)
	s.failures++
	s.asked = append(s.asked, s.current)
}
