package view

import (
	"bytes"
	"hash/maphash"
	"time"
)

// stamp is a time in milliseconds. It wraps after 49 days, so only differences mean anything.
type stamp uint32

func stampOf(now time.Duration) stamp { return stamp(now / time.Millisecond) }

// since returns the milliseconds from earlier to s.
func (s stamp) since(earlier stamp) int32 { return int32(s - earlier) }

const maxAgeMillis = int32(MaxAge / time.Millisecond)

type status uint8

const (
	heard  status = iota // known by hearsay only
	met                  // has exchanged a message with this member
	silent               // the last call to it failed
	left                 // said that it leaves; kept so that hearsay cannot bring it back
)

// slot is an entry as a view stores it.
type slot[I, A comparable] struct {
	id         I
	addr       A
	source     A // who introduced it
	room       Room
	renewed    stamp // when the member issued the entry
	failed     stamp // when it became silent or left
	cpus       uint8
	status     status
	undialable bool
}

func (s *slot[I, A]) alive() bool { return s.status <= met }

func (s *slot[I, A]) hosts(need Room) bool { return s.room.Holds(need) && s.alive() && !s.undialable }

func (s *slot[I, A]) entry(at stamp) Entry[I, A] {
	return Entry[I, A]{
		ID:         s.id,
		Addr:       s.addr,
		Room:       s.room,
		CPUs:       s.cpus,
		AgeMillis:  uint32(max(at.since(s.renewed), 0)),
		Undialable: s.undialable,
	}
}

// table holds the slots of a view, and finds them by id and by address. It has no pointers of its
// own and never allocates, so that a million fit into one process.
type table[I, A comparable] struct {
	n      int
	oldest stamp // no slot was renewed earlier
	// One byte of the hash of each id and address. Looking these up is most of the work of a swap.
	idTags, addrTags [Size]byte
	slots            [Size]slot[I, A]
}

// tags are the bytes by which an id and an address are found.
type tags struct{ id, addr byte }

var tagSeed = maphash.MakeSeed()

func tagsOf[I, A comparable](id I, addr A) tags {
	return tags{byte(maphash.Comparable(tagSeed, id)), byte(maphash.Comparable(tagSeed, addr))}
}

func (t *table[I, A]) full() bool { return t.n == Size }

// byID returns the slot with an id, or nil.
func (t *table[I, A]) byID(id I) *slot[I, A] {
	for i := range t.n {
		if t.slots[i].id == id {
			return &t.slots[i]
		}
	}
	return nil
}

// overlap returns the index of the slot with id, or else of the one with addr, or -1.
func (t *table[I, A]) overlap(id I, addr A, tag tags) int {
	for i := t.next(&t.idTags, tag.id, 0); i >= 0; i = t.next(&t.idTags, tag.id, i+1) {
		if t.slots[i].id == id {
			return i
		}
	}
	for i := t.next(&t.addrTags, tag.addr, 0); i >= 0; i = t.next(&t.addrTags, tag.addr, i+1) {
		if t.slots[i].addr == addr {
			return i
		}
	}
	return -1
}

func (t *table[I, A]) next(all *[Size]byte, tag byte, start int) int {
	if i := bytes.IndexByte(all[start:t.n], tag); i >= 0 {
		return start + i
	}
	return -1
}

// put stores s at index i, which is at most n.
func (t *table[I, A]) put(i int, s *slot[I, A], tag tags) {
	if t.n == 0 || s.renewed.since(t.oldest) < 0 {
		t.oldest = s.renewed
	}
	t.slots[i], t.idTags[i], t.addrTags[i] = *s, tag.id, tag.addr
	t.n = max(t.n, i+1)
}

func (t *table[I, A]) remove(i int) {
	t.n--
	t.slots[i], t.idTags[i], t.addrTags[i] = t.slots[t.n], t.idTags[t.n], t.addrTags[t.n]
}

// expire drops the entries that have reached MaxAge, and returns now as a stamp.
func (t *table[I, A]) expire(now time.Duration) stamp {
	at := stampOf(now)
	if !expired(at.since(t.oldest)) {
		return at
	}
	t.oldest = at
	for i := t.n - 1; i >= 0; i-- {
		if renewed := t.slots[i].renewed; expired(at.since(renewed)) {
			t.remove(i)
		} else if renewed.since(t.oldest) < 0 {
			t.oldest = renewed
		}
	}
	return at
}

// expired also holds for an age so great that it has wrapped.
func expired(ageMillis int32) bool { return ageMillis >= maxAgeMillis || ageMillis <= -maxAgeMillis }
