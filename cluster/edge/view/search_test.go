package view_test

import (
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

type request = view.Request[int]

// place runs the first pass of a search. It returns the host or -1, and the number of calls.
func (e *edge) place(from int, r request) (host, calls int) {
	take := func(id int) bool {
		room := e.views[id].Self(e.clock(id)).Room
		if room.Holds(r.Need) {
			e.views[id].SetRoom(room.Minus(r.Need))
		}
		return room.Holds(r.Need)
	}
	now := e.clock(from)
	for s := e.views[from].Search(now, r); ; calls++ {
		step := s.Next(now)
		to := step.Member.ID
		switch {
		case step.Action == view.Wait:
			return -1, calls
		case step.Action == view.Local:
			take(from)
			return from, calls
		case !e.reaches(from, to):
			s.Failed(now)
			continue
		}
		var out, reply message
		s.Offer(now, &out)
		accepted := step.Action == view.Place && take(to)
		e.views[to].Answer(e.clock(to), &out, &reply)
		if accepted {
			s.Accepted(now, &reply)
			return to, calls + 1
		} else if step.Action == view.Place {
			s.Refused(now, &reply)
		} else {
			s.Answered(now, &reply)
		}
	}
}

// edgeWith returns an edge in which member 0 knows the rooms of all.
func edgeWith(rooms ...view.Room) *edge {
	e := newEdge(len(rooms))
	for id, room := range rooms {
		e.views[id].SetRoom(room)
		if id > 0 {
			e.swap(0, id)
		}
	}
	return e
}

func high(n int32) view.Room {
	room := cpus(n)
	room.High = true
	return room
}

func TestOrderOfHosts(t *testing.T) {
	type rooms = []view.Room
	for _, test := range []struct {
		name    string
		rooms   rooms
		request request
		want    int
	}{
		{"this member first", rooms{high(8), cpus(1)}, request{Need: cpus(1)}, 0},
		{"tightest fit", rooms{{}, cpus(1e6), cpus(2), cpus(4), cpus(1)}, request{Need: cpus(2)}, 2},
		{"memory must fit", rooms{{}, {MilliCPUs: 1000}, cpus(4)}, request{Need: cpus(1)}, 2},
		{"low class first", rooms{{}, high(2), cpus(3)}, request{Need: cpus(2)}, 2},
		{"high takes low requests", rooms{{}, high(2)}, request{Need: cpus(2)}, 1},
		{"low never takes high requests", rooms{cpus(4), cpus(4)}, request{Need: high(1)}, -1},
		{"avoided members last", rooms{cpus(1), cpus(1), cpus(8)}, request{Need: cpus(1), Avoid: []int{0, 1}}, 2},
		{"least avoided", rooms{cpus(1), cpus(8), {}}, request{Need: cpus(1), Avoid: []int{0, 1, 0}}, 1},
		{"excluded members never", rooms{cpus(1), cpus(1)}, request{Need: cpus(1), Exclude: []int{0, 1}}, -1},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got, _ := edgeWith(test.rooms...).place(0, test.request); got != test.want {
				t.Errorf("placed on %d, want %d", got, test.want)
			}
		})
	}
}

func TestGapOnALargeMemberIsFilledLast(t *testing.T) {
	e := edgeWith(view.Room{}, cpus(1), cpus(8))
	e.views[2].SetRoom(cpus(1))
	e.now += time.Second
	e.swap(0, 2)
	if host, _ := e.place(0, request{Need: cpus(1)}); host != 1 {
		t.Errorf("placed on %d", host)
	}
}

func TestStaleViewFindsFreedRoomWithoutWaiting(t *testing.T) {
	for freed := 1; freed < 5; freed++ {
		e := edgeWith(cpus(1), view.Room{}, view.Room{}, view.Room{}, view.Room{})
		e.views[freed].SetRoom(cpus(3))
		if host, _ := e.place(0, request{Need: cpus(1), Avoid: []int{0}}); host != freed {
			t.Errorf("spread to %d, want %d", host, freed)
		}
		e.views[0].Failed(e.clock(0), freed)
		if host, _ := e.place(0, request{Need: cpus(2)}); host != freed {
			t.Errorf("placed on %d, want %d, which was silent", host, freed)
		}
	}
}

func TestSearchLearnsFromRefusalsAndFailures(t *testing.T) {
	e := edgeWith(view.Room{}, cpus(1), cpus(2), cpus(8))
	e.views[1].SetRoom(view.Room{})
	e.views[2] = nil
	for _, want := range []int{3, 1} {
		if host, calls := e.place(0, request{Need: cpus(1)}); host != 3 || calls != want {
			t.Errorf("placed on %d after %d calls, want 3 after %d", host, calls, want)
		}
	}
}

func TestInventedHostsCostTwoTimeouts(t *testing.T) {
	e := edgeWith(view.Room{}, cpus(8))
	tell(e.views[0], e.clock(0), member(99, view.Room{}), invented(100, 15, cpus(1))...)
	if host, calls := e.place(0, request{Need: cpus(1)}); host != 1 || calls > 3 {
		t.Errorf("placed on %d after %d calls", host, calls)
	}
}

func TestLargeEdgeFallsBackToAnAvoidedHost(t *testing.T) {
	e := newEdge(100)
	e.views[7].SetRoom(cpus(1))
	e.swap(0, 7)
	if host, _ := e.place(0, request{Need: cpus(1), Avoid: []int{7}}); host != 7 {
		t.Errorf("placed on %d", host)
	}
}

// Every member claims room, refuses, and names new members that do the same.
func TestSearchGivesUp(t *testing.T) {
	v := newView(0)
	v.SetRoom(cpus(1))
	tell(v, 0, member(1, cpus(1)))
	var now time.Duration
	var asked []int
	s := v.Search(now, request{Need: cpus(1)})
	for steps := 0; ; steps++ {
		step := s.Next(now)
		switch {
		case steps > 200 || now >= view.Patience:
			t.Fatalf("it goes on after %d steps and %s", steps, now)
		case step.Action == view.GiveUp:
			if now < view.Patience*2/3 {
				t.Errorf("gave up after %s", now)
			}
			return
		case step.Action == view.Wait:
			now, asked = now+step.Delay, nil
			continue
		case step.Action != view.Query && slices.Contains(asked, step.Member.ID):
			t.Fatalf("member %d is asked twice in a pass", step.Member.ID)
		case step.Action != view.Local:
			s.Refused(now, &message{From: step.Member, Entries: invented(100+15*steps, 15, cpus(1))})
		}
		asked = append(asked, step.Member.ID)
	}
}
