package reconciler

import (
	"container/heap"
	"time"
)

// subject is what a deadline is about.
type subject struct {
	kind subjectKind
	id   string
}

type subjectKind int

const (
	ofInstance subjectKind = iota
	ofVolume
	ofNode
	ofSubnet
	ofCluster
	ofRevocations
	ofStrays      // on a node
	ofMaintenance // of a node
	ofIntake
	ofControllers
	ofFaults
	ofMesh
)

// deadlines knows which subject is due next. A subject has one deadline: the latest that was set.
type deadlines struct {
	queue alarms
	at    map[subject]time.Time
}

func newDeadlines() *deadlines { return &deadlines{at: map[subject]time.Time{}} }

// set replaces the deadline of a subject; a zero time removes it.
func (d *deadlines) set(s subject, at time.Time) {
	if at.IsZero() {
		delete(d.at, s)
		return
	}
	if !d.at[s].Equal(at) {
		d.at[s] = at
		heap.Push(&d.queue, alarm{at, s})
	}
}

// advance sets the deadline of a subject unless it has an earlier one.
func (d *deadlines) advance(s subject, at time.Time) {
	if present, ok := d.at[s]; !ok || at.Before(present) {
		d.set(s, at)
	}
}

// due removes and returns the subjects whose deadline has passed.
func (d *deadlines) due(now time.Time) (subjects []subject) {
	for {
		next, ok := d.next()
		if !ok || next.After(now) {
			return subjects
		}
		s := heap.Pop(&d.queue).(alarm).subject
		delete(d.at, s)
		subjects = append(subjects, s)
	}
}

// next is the earliest deadline; false when there is none.
func (d *deadlines) next() (time.Time, bool) {
	for len(d.queue) > 0 {
		first := d.queue[0]
		if d.at[first.subject].Equal(first.at) {
			return first.at, true
		}
		heap.Pop(&d.queue) // it was replaced
	}
	return time.Time{}, false
}

type alarm struct {
	at      time.Time
	subject subject
}

type alarms []alarm

func (a alarms) Len() int { return len(a) }

func (a alarms) Less(i, j int) bool { return a[i].at.Before(a[j].at) }

func (a alarms) Swap(i, j int) { a[i], a[j] = a[j], a[i] }

func (a *alarms) Push(x any) { *a = append(*a, x.(alarm)) }

func (a *alarms) Pop() any {
	last := (*a)[len(*a)-1]
	*a = (*a)[:len(*a)-1]
	return last
}
