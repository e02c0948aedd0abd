package service

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// pending lists the instances that are outdated or must leave their node, in the order of their
// turns. An instance that a user has stopped waits until it is started.
func (p *planner) pending() []*member {
	members := slices.DeleteFunc(p.staying(), func(m *member) bool { return m.stopped() || !m.outdated() && !m.evacuating })
	slices.SortFunc(members, func(a, b *member) int {
		return cmp.Or(first(!a.good(), !b.good()), first(a.evacuating, b.evacuating), first(a.onTrial(), b.onTrial()), b.Number-a.Number)
	})
	return members
}

// startsFirst reports whether another instance must be ready before this one goes down. An instance
// that keeps its data through a restart gets none, because the other could not be deleted again.
func (p *planner) startsFirst(m *member) bool {
	return p.service.Current.Spec.Drain == cluster.StartFirst &&
		(m.evacuating || m.needs == replace || m.needs == restart && m.data() == "")
}

// surge is how many instances the service may have beyond its count. A halted update keeps those
// that it has, and gets no more.
func (p *planner) surge(keeping bool) int {
	if p.service.Rollout.Halted() && !keeping {
		return 0
	}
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

// cramped reports whether there is no room for an extra instance, and none is about to be freed.
func (p *planner) cramped() bool {
	freeing := slices.ContainsFunc(p.members, func(m *member) bool { return m.leaving() && !m.away && !p.wants(m.Number) })
	return p.s.room <= 0 && !freeing && len(p.counted()) <= p.service.Spec.Count
}

// update takes the pending instances down, as far as the others make up for them.
func (p *planner) update() {
	var waiting *member // the first that had to wait
	for _, m := range p.pending() {
		halted := p.service.Rollout.Halted()
		early := p.startsFirst(m) && !p.cramped()
		switch {
		case m.excused() || p.s.cutOff:
		case m.evacuating && (halted || !early):
			p.move(m)
		case halted:
		case m.needs == replace && m.protected() && !p.service.Rollout.Force && !m.evacuating:
			p.halt(cluster.RolloutPaused, nil, fmt.Sprintf("the update would discard %s; repeat it with --force, or roll it back", m.data()))
			return
		case waiting != nil && m.good() && waiting.good() && p.startsFirst(m) == p.startsFirst(waiting) && m.onTrial() == waiting.onTrial():
			// the answer would be the same, and it costs a pass over all instances
		case !p.mayGoDown(m, early):
			waiting = m
		case !p.takeDown(m, early) && len(p.steps) >= p.s.limit:
			return
		}
	}
}

// mayGoDown reports whether it is an instance's turn. With early, another has to be ready first.
func (p *planner) mayGoDown(m *member, early bool) bool {
	switch {
	case !m.good():
		return !m.Member.Served || p.inFlight() < p.policy.Parallel
	case early && m.evacuating: // an instance that is broken elsewhere must not hold up a node
		return p.spares(m, p.running()-count(p.staying(), func(m *member) bool { return !m.good() && !m.onTrial() && !m.stopped() }))
	case early:
		return p.spares(m, p.running())
	}
	return p.inFlight() < p.policy.Parallel && (m.needs == recheck || p.spares(m, p.running()-p.policy.Parallel))
}

func (p *planner) takeDown(m *member, early bool) bool {
	if m.needs == replace || m.evacuating {
		if !p.edit(m) {
			return false
		}
		if early {
			p.drop(m.Number)
		}
		p.retire(m)
		return true
	}
	if !p.attempt(m) {
		return false
	}
	needed, trial := m.needs, p.s.now
	if needed == recheck && m.Ready() && !slices.ContainsFunc(p.staying(), func(m *member) bool { return m.good() && !m.outdated() }) {
		// It is ready by the old check. The first instance gives the new one the time to fail.
		check := p.service.Current.Spec.Health.WithDefaults()
		trial = trial.Add(time.Duration(min((check.Interval+check.Timeout)*cluster.Duration(check.Retries), p.policy.Deadline)))
	}
	p.adopt(m)
	m.Member.Trial = trial
	if needed == restart {
		m.Member.Restarting, m.Desired = true, cluster.WantStopped
	}
	return true
}

// move has an instance leave its node as with drain: stop-first.
func (p *planner) move(m *member) {
	if !p.edit(m) {
		return
	}
	why := "there is no room for another instance"
	if p.service.Rollout.Halted() {
		why = "its service's update is " + string(p.service.Rollout.State)
	}
	p.tell(m, cluster.Warning, "NotReplaced", "Instance %s stops before it starts elsewhere, because %s.", m.Name, why)
	state.Enter(&m.Instance, cluster.Stopping, fmt.Sprintf("node %s is being evacuated, and %s", m.Node, why), p.s.now)
	m.evacuating = false
}
