package edgesim

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// load is the containers of a world and the requests for them.
type load struct {
	containers []container // including some whose host is gone
	waiting    []*request
	owed       []int // the sizes of failed requests; see repay
	capacity   amount
	free       amount
	needs      [len(requestSizes)]view.Room
	// For each size, the members that have room for it, and the requests that wait for one. Only
	// the report reads them.
	holders, seekers [len(requestSizes)]int
	outcomes         [len(requestSizes)]outcomes
	placing          network
}

type amount struct{ milliCPUs, memoryMiB int64 }

func (a *amount) add(r view.Room, times int64) {
	a.milliCPUs += times * int64(r.MilliCPUs)
	a.memoryMiB += times * int64(r.MemoryMiB)
}

type container struct {
	host id
	size uint8
}

type request struct {
	asker    id
	size     int
	search   *view.Search[id, id]
	resume   time.Duration
	waited   bool
	measured bool // it began after the warm-up
}

// outcomes counts the requests of one size.
type outcomes struct {
	requests, atOnce, later int64
	noRoom, scarce, missed  int64 // why the others were not placed at once; see Placements
	messages                int64
}

// use returns the shares of all CPUs and of all memory that are taken or owed.
func (w *world) use(owed amount) (cpus, memory float64) {
	return 1 - float64(w.free.milliCPUs-owed.milliCPUs)/float64(w.capacity.milliCPUs),
		1 - float64(w.free.memoryMiB-owed.memoryMiB)/float64(w.capacity.memoryMiB)
}

func (w *world) setFree(index int, free view.Room) {
	m := &w.members[index]
	for size := range w.holders {
		if m.free.Holds(w.needs[size]) {
			w.holders[size]--
		}
		if free.Holds(w.needs[size]) {
			w.holders[size]++
		}
	}
	w.free.add(m.free, -1)
	w.free.add(free, 1)
	m.free = free
	w.views[index].SetRoom(free)
}

// stopContainers stops random containers, so that lives are distributed exponentially.
func (w *world) stopContainers() {
	for range min(w.events(float64(len(w.containers))*w.turnover()), len(w.containers)) {
		i, last := w.random.IntN(len(w.containers)), len(w.containers)-1
		c := w.containers[i]
		w.containers[i], w.containers = w.containers[last], w.containers[:last]
		if w.alive(c.host) {
			free, need := w.members[c.host.index()].free, w.needs[c.size]
			free.MilliCPUs += need.MilliCPUs
			free.MemoryMiB += need.MemoryMiB
			w.setFree(c.host.index(), free)
		}
	}
}

// startContainers resumes waiting requests, and makes new ones at random members while the use is
// below its target. Sizes are always drawn from the whole mix, whatever fails. The rate is limited
// to a few times the usual one, for targets that cannot be reached.
func (w *world) startContainers() {
	w.resume()
	owed := w.repay()
	for range w.events(3 * float64(len(w.members)) * w.turnover()) {
		if max(w.use(owed)) >= w.config.Use {
			break
		}
		if size := draw(w.random, requestSizes[:]); !w.start(size) && w.owing() {
			w.owed = append(w.owed, size)
			owed.add(w.needs[size], 1)
		}
	}
}

// owing reports whether failed requests are repeated at other members: until the views have
// recovered from the hurried half of the warm-up.
func (w *world) owing() bool { return w.now <= min(w.config.WarmUp, w.config.WarmUp/2+5*time.Minute) }

// repay repeats a tenth of the owed requests, and returns the room that is still owed. Views cannot
// keep up with a hurried warm-up, so many large requests fail in it. If small ones took their
// place, the measurement would begin with large rooms to spare, and its results would be too good.
func (w *world) repay() (owed amount) {
	w.owed = slices.DeleteFunc(w.owed, func(size int) bool {
		chance := w.random.Float64()
		return !w.owing() || chance < w.turnover() || chance > 0.9 && w.start(size)
	})
	for _, size := range w.owed {
		owed.add(w.needs[size], 1)
	}
	return owed
}

// start makes a request at a random member, and reports whether it was placed at once.
func (w *world) start(size int) bool {
	asker := w.random.IntN(len(w.members))
	r := &request{
		asker:    w.members[asker].id,
		size:     size,
		search:   w.views[asker].Search(w.now, view.Request[id]{Need: w.needs[size]}),
		measured: w.now > w.config.WarmUp,
	}
	action := w.advance(r)
	if action == view.Wait && !w.owing() {
		w.waiting = append(w.waiting, r)
		w.seekers[size]++
	}
	return action != view.Wait && action != view.GiveUp
}

func (w *world) resume() {
	still := w.waiting[:0]
	for _, r := range w.waiting {
		if w.alive(r.asker) && (r.resume > w.now || w.advance(r) == view.Wait) {
			still = append(still, r)
		} else {
			w.seekers[r.size]--
		}
	}
	clear(w.waiting[len(still):])
	w.waiting = still
}

// advance carries out the steps of a search, and returns the last action.
func (w *world) advance(r *request) view.Action {
	before := w.placing.sent.messages
	step := w.search(r)
	placed := step.Action == view.Local || step.Action == view.Place
	if r.measured {
		o := &w.outcomes[r.size]
		o.messages += w.placing.sent.messages - before
		if !r.waited {
			o.requests++
		}
		switch {
		case placed && r.waited:
			o.later++
		case placed:
			o.atOnce++
		case r.waited:
		case w.holders[r.size] == 0:
			o.noRoom++
		case w.holders[r.size] <= w.seekers[r.size]:
			o.scarce++
		default:
			o.missed++
		}
	}
	r.waited, r.resume = true, w.now+step.Delay
	return step.Action
}

// search returns the step that placed the container, or else Wait or GiveUp.
func (w *world) search(r *request) view.Step[id, id] {
	n, s := &w.placing, r.search
	for {
		step := s.Next(w.now)
		to := step.Member.Addr
		switch step.Action {
		case view.Wait, view.GiveUp:
			return step
		case view.Local:
			if w.host(r.asker, r.size) {
				return step
			}
		case view.Query:
			s.Offer(w.now, &n.request)
			if n.call(to) && n.answer(to) {
				s.Answered(w.now, &n.reply)
			} else {
				s.Failed(w.now)
			}
		case view.Place:
			s.Offer(w.now, &n.request)
			if !n.call(to) {
				s.Failed(w.now)
				continue
			}
			accepted := w.host(to, r.size)
			// A request that may have arrived is repeated to the same host until it is answered.
			for !n.answer(to) {
				for !n.call(to) {
				}
			}
			if accepted {
				s.Accepted(w.now, &n.reply)
				return step
			}
			s.Refused(w.now, &n.reply)
		}
	}
}

// host starts a container on a member, if it has room.
func (w *world) host(on id, size int) bool {
	free, need := w.members[on.index()].free, w.needs[size]
	if !free.Holds(need) {
		return false
	}
	w.setFree(on.index(), free.Minus(need))
	w.containers = append(w.containers, container{on, uint8(size)})
	return true
}
