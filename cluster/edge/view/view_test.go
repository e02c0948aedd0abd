package view_test

import (
	"math"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

type (
	entry   = view.Entry[int, int]
	message = view.Message[int, int]
	known   = view.Known[int, int]
)

func cpus(n int32) view.Room { return view.Room{MilliCPUs: 1000 * n, MemoryMiB: 1024 * n} }

func newView(id int) *view.View[int, int] {
	return view.New(view.Config[int, int]{ID: id, Addr: id, Seed: uint64(id), Accept: func(_, addr int) bool { return addr >= 0 }})
}

func member(id int, room view.Room) entry { return entry{ID: id, Addr: id, Room: room} }

// tell delivers a message from a member to v, and returns the reply.
func tell(v *view.View[int, int], now time.Duration, from entry, entries ...entry) (reply message) {
	v.Answer(now, &message{From: from, Entries: entries}, &reply)
	return reply
}

func find(v *view.View[int, int], now time.Duration, id int) (known, bool) {
	all := v.Members(now, nil)
	if i := slices.IndexFunc(all, func(k known) bool { return k.ID == id }); i >= 0 {
		return all[i], true
	}
	return known{}, false
}

// invented returns n entries of members that do not exist.
func invented(first, n int, room view.Room) (entries []entry) {
	for i := range n {
		entries = append(entries, member(first+i, room))
	}
	return entries
}

// edge runs members whose clocks disagree by days, and wrap at different times.
type edge struct {
	now    time.Duration
	views  []*view.View[int, int] // nil once dead
	due    []time.Duration
	cut    func(from, to int) bool
	rounds map[int]int // by the member that is called
}

func (e *edge) clock(id int) time.Duration {
	return e.now + time.Duration(id)*(1<<32*time.Millisecond-time.Minute)/2
}

func (e *edge) reaches(from, to int) bool {
	return to < len(e.views) && e.views[to] != nil && (e.cut == nil || !e.cut(from, to))
}

func (e *edge) swap(from, to int) {
	var request, reply message
	if !e.reaches(from, to) {
		e.views[from].Failed(e.clock(from), to)
		return
	}
	e.views[from].Offer(e.clock(from), &request)
	e.views[to].Answer(e.clock(to), &request, &reply)
	e.views[from].Merge(e.clock(from), &reply)
}

// join adds a member through the one that joined last.
func (e *edge) join() {
	id := len(e.views)
	e.views = append(e.views, newView(id))
	if id > 0 {
		e.swap(id, id-1)
	}
	e.due = append(e.due, e.now+e.views[id].Pause())
}

func (e *edge) run(d time.Duration) {
	for end := e.now + d; e.now < end; e.now += 100 * time.Millisecond {
		for id, v := range e.views {
			if v == nil || e.due[id] > e.now {
				continue
			}
			if partner, ok := v.Partner(e.clock(id)); ok {
				e.rounds[partner.ID]++
				e.swap(id, partner.Addr)
			}
			e.due[id] = e.now + v.Pause()
		}
	}
}

func newEdge(members int) *edge {
	e := &edge{rounds: map[int]int{}}
	for range members {
		e.join()
		e.run(5 * time.Second)
	}
	return e
}

func (e *edge) wantAllMet(t *testing.T) {
	t.Helper()
	for id, v := range e.views {
		all := v.Members(e.clock(id), nil)
		if met := slices.DeleteFunc(all, func(k known) bool { return !k.Met }); len(met) != len(e.views)-1 {
			t.Fatalf("member %d of %d has met %d", id, len(e.views), len(met))
		}
	}
}

func TestEveryoneKnowsANewcomerWithinSeconds(t *testing.T) {
	e := newEdge(1)
	for len(e.views) < 20 {
		e.join()
		e.run(3 * time.Second)
		e.wantAllMet(t)
	}
}

func TestDeadMemberExpiresEverywhere(t *testing.T) {
	for _, members := range []int{3, 100} {
		e := newEdge(members)
		e.views[1] = nil
		// Nobody calls it, so only ageing can remove it.
		for end := e.now + view.MaxAge; e.now < end; e.now += view.Interval / 2 {
			for id := 2; id < members; id++ {
				e.swap(id, (id+1)%members)
			}
		}
		for id, v := range e.views {
			if v == nil {
				continue
			}
			if k, ok := find(v, e.clock(id), 1); ok {
				t.Errorf("member %d of %d still has %+v", id, members, k)
			}
		}
	}
}

func TestPartitionHeals(t *testing.T) {
	e := newEdge(5)
	e.cut = func(from, to int) bool { return from < 2 != (to < 2) }
	e.run(5 * time.Minute)
	e.cut = nil
	e.run(2 * time.Minute)
	e.wantAllMet(t)
}

func TestHearsay(t *testing.T) {
	const now = time.Minute // member 1 itself spoke at 0, and failed or left at 30 s
	aged := func(age time.Duration) entry {
		return entry{ID: 1, Addr: 1, Room: cpus(2), AgeMillis: uint32(age.Milliseconds())}
	}
	failed := func(v *view.View[int, int]) { v.Failed(now/2, 1) }
	left := func(v *view.View[int, int]) { v.Left(now/2, 1) }
	for _, test := range []struct {
		name   string
		before func(*view.View[int, int])
		told   entry
		want   int32 // CPUs of member 1 at its address; 0 if it is not usable
	}{
		{"newer renews", nil, aged(time.Second), 2},
		{"older is ignored", nil, aged(2 * now), 1},
		{"an echo that was slow in transit is ignored", nil, aged(now - time.Second), 1},
		{"cannot move a member", nil, entry{ID: 1, Addr: 9, Room: cpus(2)}, 1},
		{"cannot take an address", nil, entry{ID: 9, Addr: 1, Room: cpus(2)}, 1},
		{"from before a failure does not revive", failed, aged(40 * time.Second), 0},
		{"from after a failure revives", failed, aged(10 * time.Second), 2},
		{"from before an exit does not revive", left, aged(40 * time.Second), 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := newView(0)
			tell(v, 0, member(1, cpus(1)))
			if test.before != nil {
				test.before(v)
			}
			tell(v, now, member(2, cpus(1)), test.told)
			var got int32
			if k, ok := find(v, now, 1); ok && !k.Silent && k.Addr == 1 {
				got = k.Room.MilliCPUs / 1000
			}
			if _, extra := find(v, now, 9); got != test.want || extra {
				t.Errorf("got %+v; want member 1 with %d CPUs", v.Members(now, nil), test.want)
			}
		})
	}
}

func TestMemberMovesToAnothersAddress(t *testing.T) {
	v := newView(0)
	tell(v, 0, member(1, cpus(1)))
	tell(v, 0, member(2, cpus(1)))
	tell(v, 0, entry{ID: 1, Addr: 2})
	if all := v.Members(0, nil); len(all) != 1 || all[0].ID != 1 || all[0].Addr != 2 {
		t.Errorf("got %+v", all)
	}
}

func TestNonsenseIsIgnored(t *testing.T) {
	v := newView(0)
	tell(v, 0, member(1, cpus(1)),
		entry{ID: 0, Addr: 2}, entry{ID: 3, Addr: 0}, // the receiver's id, and its address
		entry{ID: 4, Addr: -4}, // rejected by Accept
		member(5, view.Room{MilliCPUs: -1}), member(6, view.Room{MemoryMiB: math.MaxInt32}),
		entry{ID: 7, Addr: 7, AgeMillis: math.MaxUint32}, entry{ID: 8, Addr: 1},
		member(9, cpus(1)), member(9, cpus(1)), entry{ID: 10, Addr: 9})
	tell(v, 0, entry{ID: 11, Addr: -11}, member(12, cpus(1)))
	if all := v.Members(0, nil); len(all) != 2 || all[0].ID != 1 || all[1].ID != 9 {
		t.Errorf("got %+v; want members 1 and 9", all)
	}
}

func TestFloodTakesAQuarterOfAView(t *testing.T) {
	v := newView(0)
	for id := 1; id <= view.Size; id++ {
		tell(v, 0, member(id, cpus(1)))
	}
	for n := range 1000 {
		// The liar has a new id each time, but one address.
		tell(v, time.Minute, entry{ID: 1e6 + n, Addr: 1e6}, invented(1000+100*n, 100, cpus(1000))...)
	}
	honest := slices.DeleteFunc(v.Members(time.Minute, nil), func(k known) bool { return k.ID > view.Size })
	if len(honest) < view.Size-view.SwapSize {
		t.Errorf("%d honest entries are left", len(honest))
	}
}

func TestFloodNeitherSpreadsNorStarvesASmallEdge(t *testing.T) {
	e := newEdge(2)
	e.rounds = map[int]int{}
	const intervals = 200
	for range intervals * 10 {
		tell(e.views[0], e.clock(0), member(99, cpus(1)), invented(100, 15, cpus(1))...)
		e.run(view.Interval / 10)
	}
	if all := e.views[1].Members(e.clock(1), nil); len(all) > 2 {
		t.Errorf("invented members were passed on: %+v", all)
	}
	wasted := 0
	for id := 100; id < 115; id++ {
		wasted += e.rounds[id]
	}
	if e.rounds[1] < intervals/4 || wasted > intervals*3/2+view.Size {
		t.Errorf("in %d intervals, %d rounds went to the honest member and %d to invented ones", intervals, e.rounds[1], wasted)
	}
}

func TestMemberThatIsNeverCalledHostsNothing(t *testing.T) {
	e := newEdge(3)
	e.views[2].SetRoom(cpus(4))
	e.cut = func(_, to int) bool { return to == 2 }
	e.run(5 * time.Minute)
	e.swap(2, 0)
	if step := e.views[0].Search(e.clock(0), request{Need: cpus(1)}).Next(e.clock(0)); step.Member.ID != 1 {
		t.Errorf("first step: %+v", step)
	}
	e.cut = nil
	if host, _ := e.place(0, request{Need: cpus(1)}); host != 2 {
		t.Errorf("placed on %d after the firewall was opened", host)
	}
}

func TestRoutable(t *testing.T) {
	for want, addresses := range map[bool][]string{
		true: {"192.0.2.1", "10.0.0.1", "2001:db8::1", "fd00::1"},
		false: {
			"127.0.0.2", "::1", "169.254.0.1", "fe80::1", "224.0.0.1", "ff02::1", "0.0.0.0", "::", "0.1.2.3",
			"240.0.0.1", "255.255.255.255", "::ffff:192.0.2.1", "2001:db8::1%eth0", "none",
		},
	} {
		for _, text := range addresses {
			if address, _ := netip.ParseAddr(text); view.Routable(address) != want {
				t.Errorf("Routable(%s) is not %t", text, want)
			}
		}
	}
}

func TestSwapDoesNotAllocate(t *testing.T) {
	e := newEdge(100)
	var request, reply message
	if n := testing.AllocsPerRun(100, func() {
		e.views[0].Offer(e.clock(0), &request)
		e.views[1].Answer(e.clock(1), &request, &reply)
		e.views[0].Merge(e.clock(0), &reply)
	}); n > 0 {
		t.Errorf("%g allocations", n)
	}
}
