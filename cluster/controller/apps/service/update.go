package service

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// pending returns, in update order, the instances that must leave their node and, unless the update
// is halted, the outdated ones. It omits instances that a user has stopped.
func (p *planner) pending() []*member {
	halted := p.halted()
	members := slices.DeleteFunc(p.staying(), func(m *member) bool { return m.stopped() || !m.evacuating && (halted || !m.outdated()) })
	sorting.Sort(members, func(a, b *member) int {
		return cmp.Or(first(!a.good(), !b.good()), first(a.evacuating, b.evacuating), first(a.onTrial(), b.onTrial()), b.Number-a.Number)
	})
	return members
}

// startsFirst reports whether an extra instance must be ready before m goes down. An instance that
// keeps its data through an update gets no extra instance, because the extra one could not be
// deleted afterwards.
func (p *planner) startsFirst(m *member) bool {
	if p.service.Current.Spec.Drain != cluster.StartFirst {
		return false
	}
	if m.evacuating { // the extra instance needs a revision that can work
		return m.Spec.Drain == cluster.StartFirst && !p.parked(m) && (!p.halted() || p.lastGood() != nil)
	}
	return m.needs == replace || m.data() == ""
}

// surge returns the number of instances that the service may have beyond its count. For an instance
// that cannot be judged, the service keeps an existing extra instance but creates none.
func (p *planner) surge(keeping bool) int {
	return min(p.policy.Parallel, count(p.pending(), func(m *member) bool { return p.startsFirst(m) && (keeping || !m.excused()) }))
}

// inFlight is how many numbers are being updated.
func (p *planner) inFlight() (n int) {
	for _, number := range p.counted() {
		if m := p.byNumber[number]; p.vacant(number) || m.onTrial() && !m.outdated() {
			n++
		}
	}
	return n
}

// cramped reports whether the service can have no extra instance, now or soon.
func (p *planner) cramped() bool {
	freeing := slices.ContainsFunc(p.members, func(m *member) bool { return m.leaving() && !m.away && !p.wants(m.Number) })
	return p.s.room <= 0 && !freeing && len(p.counted()) <= p.service.Spec.Count
}

// running is how many instances should be ready.
func (p *planner) running() int { return p.service.Spec.Count - count(p.staying(), (*member).stopped) }

// spares reports whether at least floor other instances serve. Instances on trial do not make up
// for one that has passed it. Every ready instance that the service takes down passes this test.
func (p *planner) spares(m *member, floor int) bool {
	return floor <= count(p.staying(), func(other *member) bool {
		return other != m && other.good() && !other.away && !other.moving && !other.Member.Rechecking && (m.onTrial() || !other.onTrial())
	})
}

// undecided reports whether an instance that has served runs, and its check has no result yet, as
// after the return of its node. It may be as good as any, so decisions about it wait.
func (p *planner) undecided(m *member) bool {
	return state.Runs(m.Instance) && m.Member.Served && !m.onTrial() && !m.good() && !m.Probe.Fails() && !m.Check.Fails() && !p.overdue(m.Changed)
}

// update takes the pending instances down, as far as the others make up for them. It reports
// whether it has stopped the update instead.
func (p *planner) update() (stopped bool) {
	pending := p.pending()
	defer p.noteEvacuation(pending, count(pending, isEvacuating))
	if len(pending) == 0 {
		return false
	}
	// Ready instances of one kind get the same answer, and each answer costs a pass over all.
	type kind struct{ early, evacuating, onTrial bool }
	waits, cramped, pulls := map[kind]bool{}, p.cramped(), 0
	for _, m := range pending {
		early := p.startsFirst(m) && !cramped
		switch k := (kind{early, m.evacuating, m.onTrial()}); {
		case m.evacuating && !m.good():
			p.move(m)
		case m.excused(), p.s.cutOff && (early || !m.evacuating), p.undecided(m):
		case m.needs == replace && p.keeps(m):
			reason := fmt.Sprintf("the update would discard %s; repeat it with --force", ListSome(p.replacedData(), ", "))
			if s := p.service; s.Previous != nil && !s.Rollout.Back {
				reason += fmt.Sprint(", or roll it back with --to ", s.Previous.Number)
			}
			p.halt(cluster.RolloutPaused, nil, reason)
			return true
		case m.needs == replace && m.moving && m.movable: // its successor starts on the move's target
		case p.exhausted(), m.good() && waits[k]:
		case !p.hasTurn(m, early):
			waits[k] = m.good()
		case m.evacuating && !early:
			p.move(m)
		case m.good() && !m.evacuating && p.service.Rollout.Failing:
			if waits[k] = true; p.service.Rollout.Active() && p.inFlight() == 0 {
				p.fail(nil, "no instance of it has become ready, and none is left to try it")
				return true
			}
		case (!early || !m.good()) && (p.mustProbe(m) || p.lacksImage(m)):
			if p.pull(m) {
				return true
			}
			if pulls++; pulls == p.policy.Parallel {
				return false
			}
		default:
			p.takeDown(m, early)
		}
	}
	return false
}

// hasTurn reports whether m may go down, because enough other instances serve. With early, they
// must make up for it fully.
func (p *planner) hasTurn(m *member, early bool) bool {
	switch {
	case !m.good():
		return !m.Member.Served || p.inFlight() < p.policy.Parallel
	case early && m.evacuating && p.madeUpFor(): // an instance that is broken elsewhere must not block an evacuation
		return true
	case early, p.parked(m):
		return p.spares(m, p.running())
	}
	return (m.evacuating || p.inFlight() < p.policy.Parallel) && p.spares(m, p.running()-p.policy.Parallel)
}

// madeUpFor reports whether the service has extra instances, and all have passed their trial.
func (p *planner) madeUpFor() bool {
	extras := p.extras()
	return len(extras) > 0 && len(p.counted()) > p.service.Spec.Count &&
		!slices.ContainsFunc(extras, func(m *member) bool { return !m.good() || m.onTrial() || m.away || m.evacuating || m.moving })
}

func (p *planner) takeDown(m *member, early bool) {
	switch replaced := m.needs == replace || m.evacuating; {
	case replaced && early:
		if p.edit(m) {
			p.promote()
			p.drop(m.Number)
			p.retire(m)
		}
	case !p.attempt(m):
	case replaced:
		p.handOver(m)
		p.retire(m)
	case m.needs == restart:
		m.adopt(&p.service.Current)
		m.Member.Trial, m.Member.Rechecking, m.Member.Restarting, m.Desired = p.s.now, false, true, cluster.WantStopped
	default:
		m.Member.Trial, m.Member.Rechecking = p.s.now, m.Ready()
		if m.Ready() && !p.works() && !reflect.DeepEqual(m.Spec.Health, p.service.Current.Spec.Health) { // it is ready by the old check
			m.Member.Trial = p.s.now.Add(p.timeToFail())
		}
		m.adopt(&p.service.Current)
	}
}

// promote lets an extra instance that has passed its trial take the place of another.
func (p *planner) promote() {
	for _, m := range p.extras() {
		if m.good() && !m.onTrial() && p.edit(m) {
			m.Member.Extra = false
			return
		}
	}
}

// timeToFail is how long the current revision's check needs to find an instance unready.
func (p *planner) timeToFail() time.Duration {
	check := p.service.Current.Spec.Health.WithDefaults()
	return time.Duration(min((check.Interval+check.Timeout)*cluster.Duration(check.Retries), p.policy.Deadline))
}

// move stops an instance, so that the reconciler starts it on another node.
func (p *planner) move(m *member) {
	if !p.edit(m) {
		return
	}
	reason := fmt.Sprintf("node %s is being evacuated", m.Node)
	if m.good() && p.startsFirst(m) {
		const why = "there is no room for another instance"
		p.tell(m, cluster.Warning, "NotReplaced", "Instance %s stops before it starts elsewhere, because %s.", m.Name, why)
		reason += ", and " + why
	}
	state.Enter(&m.Instance, cluster.Stopping, reason, p.s.now)
	m.evacuating, m.Member.Rechecking = false, false
}

func isEvacuating(m *member) bool { return m.evacuating && !m.leaving() }

// noteEvacuation tells the operator when no instance has left its node within the deadline, though
// some must. before is how many of the pending instances had to leave when the plan began.
func (p *planner) noteEvacuation(pending []*member, before int) {
	e, left := &p.service.Evacuation, count(pending, isEvacuating)
	if left < before || e.Since.IsZero() {
		*e = cluster.Obstacle{Since: p.s.now}
	}
	switch {
	case left == 0:
		*e = cluster.Obstacle{}
	case p.overdue(e.Since.Add(time.Duration(*p.policy.Stable))):
		e.Reason = fmt.Sprintf("service %s has too few other ready instances; repair those, or stop this one to let it leave", p.service.Name)
	}
}
