package view

import "time"

const (
	// hopMillis is added to the age of an entry each time it is passed on. It stands for the time in
	// transit, which nobody can measure: without it, an entry that goes back and forth would not age.
	hopMillis = 2000
	// maxIntroduced bounds the entries in a view that one other member has introduced.
	maxIntroduced = SwapSize - 1
)

// Offer fills out with the first half of a swap. It reuses out.Entries.
func (v *View[I, A]) Offer(now time.Duration, out *Message[I, A]) {
	v.fill(now, Room{}, out)
}

// Answer handles a swap that another member started, and fills out with the reply. The caller has
// checked that in.From has the id and the address of the member that sent it.
func (v *View[I, A]) Answer(now time.Duration, in, out *Message[I, A]) {
	v.calls, v.lastCalled = 0, now
	v.fill(now, in.Want, out)
	v.merge(stampOf(now), in, Room{})
}

// Merge handles the reply to a swap. The caller has checked that in.From has the id of the member
// that answered, and the address that was dialled.
func (v *View[I, A]) Merge(now time.Duration, in *Message[I, A]) {
	v.replied(now, in, Room{})
}

func (v *View[I, A]) replied(now time.Duration, in *Message[I, A], want Room) {
	if v.calls == 0 {
		v.lastCalled = now
	}
	v.calls++
	v.merge(v.expire(now), in, want)
}

// fill writes this member's entry and a sample of the others, beginning with those that hold want.
func (v *View[I, A]) fill(now time.Duration, want Room, out *Message[I, A]) {
	at := v.expire(now)
	out.From, out.Entries, out.Want = v.Self(now), out.Entries[:0], Room{}
	// An odd stride visits each of the Size slots once.
	start, stride := v.intn(Size), v.intn(Size)|1
	add := func(wanted bool) {
		for step := 0; step < Size && len(out.Entries) < SwapSize-1; step++ {
			i := (start + step*stride) & (Size - 1)
			if s := &v.slots[i]; i < v.n && s.alive() && s.offers(want) == wanted {
				out.Entries = append(out.Entries, v.entry(at, i))
			}
		}
	}
	if want != (Room{}) {
		add(true)
	}
	add(false)
}

// offers reports whether something is wanted and the member can host it.
func (s *slot[A]) offers(want Room) bool { return want != Room{} && s.hosts(want) }

// merge takes in a message. Entries that hold want are kept even if they are old.
func (v *View[I, A]) merge(at stamp, in *Message[I, A], want Room) {
	from := &in.From
	if !v.admissible(from) {
		return
	}
	v.meet(at, from)
	introduced := 0
	for i := range v.n {
		if s := &v.slots[i]; s.source == from.Addr && v.keys[i].addr != from.Addr {
			introduced++
		}
	}
	for n := range min(len(in.Entries), SwapSize-1) {
		e := &in.Entries[n]
		if !v.admissible(e) || e.AgeMillis >= uint32(maxAgeMillis-hopMillis) {
			continue
		}
		told := slot[A]{
			room:       e.Room,
			renewed:    at - stamp(e.AgeMillis+hopMillis),
			source:     from.Addr,
			undialable: e.Undialable,
		}
		k := key[I, A]{e.ID, e.Addr}
		if i := v.overlap(k, 0); i >= 0 {
			v.update(i, k, told)
		} else if introduced < maxIntroduced && v.insert(at, k, told, told.offers(want)) {
			introduced++
		}
	}
}

func (v *View[I, A]) admissible(e *Entry[I, A]) bool {
	return e.ID != v.self.id && e.Addr != v.self.addr && e.Room.valid() &&
		(v.accept == nil || v.accept(e.ID, e.Addr))
}

// meet stores a member's own entry, in place of any that has its id or its address.
func (v *View[I, A]) meet(at stamp, e *Entry[I, A]) {
	k := key[I, A]{e.ID, e.Addr}
	for i := v.overlap(k, 0); i >= 0; i = v.overlap(k, i) {
		v.remove(i)
	}
	v.insert(at, k, slot[A]{room: e.Room, renewed: at, source: e.Addr, status: met, undialable: e.Undialable}, true)
}

// update applies hearsay about k to slot i, which has its id or its address.
func (v *View[I, A]) update(i int, k key[I, A], told slot[A]) {
	s := &v.slots[i]
	switch {
	case told.renewed.since(s.renewed) <= 0:
	case s.alive():
		// Hearsay cannot move a member, or take its address, before a call to it has failed.
		if v.keys[i] == k {
			s.room, s.renewed, s.undialable = told.room, told.renewed, told.undialable
		}
	case v.keys[i] == k:
		if told.renewed.since(s.failed) > 0 {
			told.source = s.source
			*s = told
		}
	case s.status == silent:
		// The member has moved or was replaced. The next message can introduce the new entry.
		v.remove(i)
	}
}

// insert adds an entry. In a full view it replaces the worst of a few random ones, if it is better
// or force is set. Always replacing the very worst would make neighbours' views alike.
func (v *View[I, A]) insert(at stamp, k key[I, A], s slot[A], force bool) bool {
	i := v.n
	if v.full() {
		worst := int32(-1 << 31)
		for bits, n := v.random.Uint64(), 0; n < 3; bits, n = bits/Size, n+1 {
			if cost := v.slots[bits%Size].staleness(at); cost > worst {
				i, worst = int(bits%Size), cost
			}
		}
		if !force && worst <= s.staleness(at) {
			return false
		}
	} else {
		v.n++
	}
	v.keys[i], v.slots[i] = k, s
	return true
}

// staleness ranks entries for replacement.
func (s *slot[A]) staleness(at stamp) int32 {
	if !s.alive() {
		return maxAgeMillis
	}
	return at.since(s.renewed)
}

// overlap returns the first slot, from start on, that has the id or the address of k, or -1.
func (v *View[I, A]) overlap(k key[I, A], start int) int {
	for i, have := range v.keys[start:v.n] {
		if have.id == k.id || have.addr == k.addr {
			return start + i
		}
	}
	return -1
}
