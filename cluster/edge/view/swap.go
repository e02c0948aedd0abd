package view

import (
	"math/bits"
	"time"
)

const (
	// hopMillis is added to the age of an entry each time it is passed on. It stands for the time
	// in transit, which nobody can measure: without it, an entry that goes back and forth would
	// not age.
	hopMillis = 2000
	// maxIntroduced bounds the entries in a view that one other member has introduced.
	maxIntroduced = SwapSize - 1

	// In a busy edge, a large room is taken before random gossip has spread it. So up to maxNews
	// entries of each message are news: entries younger than newsMillis for each free CPU, up to
	// newsCPUs. More news, or older news, would fill the views with rooms that are gone.
	maxNews    = 4
	newsMillis = 9000
	newsCPUs   = 4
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

// fill writes this member's entry, then entries that hold want, then news, then random entries.
func (v *View[I, A]) fill(now time.Duration, want Room, out *Message[I, A]) {
	at := v.expire(now)
	out.From, out.Entries, out.Want = v.Self(now), out.Entries[:0], Room{}
	// A small edge can verify every entry, so it never passes on an invented one.
	passOn := uint8(1 << met)
	if v.full() {
		passOn |= 1 << heard
	}
	var usable, news, wanted uint64 // sets of slots
	for i := range v.slots[:v.n] {
		s := &v.slots[i]
		usable |= bit(passOn>>s.status&1 != 0, i)
		news |= bit(at.since(s.renewed) < s.room.newsAge(), i)
	}
	if want != (Room{}) {
		for i := range v.n {
			wanted |= bit(v.slots[i].hosts(want), i)
		}
	}
	// Slots are in random order, so a run of them is a random sample.
	start := v.intn(v.n)
	add := func(set uint64, limit int) {
		for set = bits.RotateLeft64(set&usable, -start); set != 0 && len(out.Entries) < limit; set &= set - 1 {
			i := (bits.TrailingZeros64(set) + start) % Size
			out.Entries = append(out.Entries, v.slots[i].entry(at))
			usable &^= 1 << i
		}
	}
	add(wanted, SwapSize-1)
	add(news, maxNews)
	add(usable, SwapSize-1)
}

// newsAge returns the milliseconds for which a room is news. A CPU counts only with 250 MiB.
func (r Room) newsAge() int32 {
	return min(r.MilliCPUs, min(r.MemoryMiB, newsCPUs*250)*4) * (newsMillis / 1000)
}

func bit(set bool, i int) (b uint64) {
	if set {
		b = 1
	}
	return b << (i % Size)
}

// merge takes in a message. Entries that hold want are kept even if they are old.
func (v *View[I, A]) merge(at stamp, in *Message[I, A], want Room) {
	from := &in.From
	if !v.admissible(from) {
		return
	}
	v.meet(at, from)
	introduced := 0
	for i := range v.slots[:v.n] {
		if s := &v.slots[i]; s.source == from.Addr && s.addr != from.Addr {
			introduced++
		}
	}
	for n := range min(len(in.Entries), SwapSize-1) {
		e := &in.Entries[n]
		if e.AgeMillis >= uint32(maxAgeMillis-hopMillis) || !v.admissible(e) {
			continue
		}
		told := slotOf(e, at-stamp(e.AgeMillis+hopMillis), from.Addr, heard)
		place := v.vacancy(at)
		if v.full() && v.slots[place].staleness(at) <= told.staleness(at) && (want == Room{} || !told.hosts(want)) {
			continue
		}
		tag := tagsOf(e.ID, e.Addr)
		if i := v.overlap(e.ID, e.Addr, tag); i >= 0 {
			v.update(i, &told)
		} else if introduced < maxIntroduced {
			v.put(place, &told, tag)
			introduced++
		}
	}
}

func slotOf[I, A comparable](e *Entry[I, A], renewed stamp, source A, s status) slot[I, A] {
	return slot[I, A]{
		id:         e.ID,
		addr:       e.Addr,
		source:     source,
		room:       e.Room,
		cpus:       e.CPUs,
		renewed:    renewed,
		status:     s,
		undialable: e.Undialable,
	}
}

func (v *View[I, A]) admissible(e *Entry[I, A]) bool {
	return e.ID != v.id && e.Addr != v.addr && e.Room.valid() && (v.accept == nil || v.accept(e.ID, e.Addr))
}

// meet stores a member's own entry, in place of any that has its id or its address.
func (v *View[I, A]) meet(at stamp, e *Entry[I, A]) {
	tag := tagsOf(e.ID, e.Addr)
	for i := v.overlap(e.ID, e.Addr, tag); i >= 0; i = v.overlap(e.ID, e.Addr, tag) {
		v.remove(i)
	}
	own := slotOf(e, at, e.Addr, met)
	v.put(v.vacancy(at), &own, tag)
}

// update applies hearsay to slot i, which has the same id or the same address.
func (v *View[I, A]) update(i int, told *slot[I, A]) {
	s := &v.slots[i]
	if told.renewed.since(s.renewed) <= 0 {
		return
	}
	if s.id != told.id || s.addr != told.addr {
		// Hearsay cannot move a member, or take its address, before a call to it has failed. After
		// that, the next message can introduce the new entry.
		if s.status == silent {
			v.remove(i)
		}
		return
	}
	if !s.alive() {
		if told.renewed.since(s.failed) <= 0 {
			return
		}
		s.status = heard
	}
	s.room, s.cpus, s.renewed, s.undialable = told.room, told.cpus, told.renewed, told.undialable
}

// vacancy returns where a new entry goes. In a full view that is the stalest of three random slots:
// always replacing the stalest of all would make the views of partners alike.
func (v *View[I, A]) vacancy(at stamp) int {
	if !v.full() {
		return v.n
	}
	random := v.random.Uint64()
	staler := func(a, b uint64) uint64 {
		if v.slots[a%Size].staleness(at) < v.slots[b%Size].staleness(at) {
			a = b
		}
		return a % Size
	}
	return int(staler(staler(random, random>>8), random>>16))
}

// staleness ranks entries for replacement.
func (s *slot[I, A]) staleness(at stamp) int32 {
	if !s.alive() {
		return maxAgeMillis
	}
	return at.since(s.renewed)
}
