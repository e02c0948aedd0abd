package service

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// shrink gives up the numbers that the service no longer needs: after an extra instance has done
// its part, and when a lost instance has returned.
func (p *planner) shrink() {
	for _, m := range p.members {
		if p.s.refusal != "" && p.parked(m) && !m.protected() && !m.good() && p.edit(m) { // another needs its quota
			p.retire(m)
			p.drop(m.Number)
		}
	}
	counted := p.counted()
	if len(counted) <= p.service.Spec.Count {
		return
	}
	extras, surge := len(p.extras()), p.surge(true)
	surplus := len(counted) - p.service.Spec.Count - min(extras, surge)
	if surplus <= 0 {
		return
	}
	for _, number := range p.surplusOrder(counted) {
		m := p.byNumber[number]
		extra := !p.vacant(number) && p.isExtra(m)
		switch {
		case surplus == 0:
			return
		case p.vacant(number):
		case m.stopped(), m.excused(), extra && extras <= surge, m.onTrial() && m.Member.Served && !m.outdated() && p.service.Rollout.Active():
			continue
		case p.undecided(m), p.returning(m), m.good() && !p.spares(m, p.running()), !p.edit(m):
			return
		case p.keeps(m):
			m.Member.Kept, m.Member.Restarting, m.Desired = true, false, cluster.WantStopped
			p.tell(m, cluster.Warning, "InstanceKept", "Service %s %s.", p.service.Name, keeps(m))
		default:
			p.retire(m)
		}
		p.drop(number)
		if surplus--; extra {
			extras--
		}
	}
}

// returning reports whether an instance that has served is starting again, as after the reboot of
// its node. Giving it up now would leave the service on fewer nodes.
func (p *planner) returning(m *member) bool {
	starting := m.State == cluster.Scheduled || m.State == cluster.Starting && m.Cause == ""
	return starting && m.Member.Served && !m.onTrial() && !m.outdated() && m.cause() == "" && !p.overdue(m.Changed)
}

// extras returns the instances that the service has created beyond its count and still relies on. A
// halted rollback does not rely on those of the revision that it has abandoned.
func (p *planner) extras() []*member {
	return slices.DeleteFunc(p.staying(), func(m *member) bool { return !p.isExtra(m) })
}

func (p *planner) isExtra(m *member) bool {
	return m.Member.Extra && !p.parked(m) && !(p.halted() && p.service.Current.Good && m.outdated())
}

// keeps reports whether an instance has data that the service is not permitted to discard.
func (p *planner) keeps(m *member) bool {
	s := &p.service
	// Force applies to a single update, so it no longer covers updated instances once that ends.
	forced := s.Rollout.Force && !p.halted() && (s.Rollout.Active() || m.Revision != s.Current.Number)
	return m.protected() && !m.evacuating && !(m.needs == replace && forced)
}

func keeps(m *member) string {
	return fmt.Sprintf("has stopped an extra instance, and keeps %s; `ciao delete instance %s` discards it", m.data(), m.Name)
}

// surplusOrder is like expendable, but puts instances with data last, and the oldest last among
// equals. The service thus keeps an instance that was lost or restarted rather than its stand-in.
func (p *planner) surplusOrder(numbers []int) []int {
	return p.order(numbers, func(m *member) int {
		if p.keeps(m) {
			return irreplaceable
		}
		return m.worth()
	}, func(a, b *member) int { return b.Created.Compare(a.Created) })
}

// fill creates an instance for each number without one, and adds numbers up to the count.
func (p *planner) fill() {
	s := &p.service
	if s.Waits() && (len(s.Numbers) == 0 || p.lastGood() == nil) {
		return
	}
	for _, number := range s.Numbers {
		if p.byNumber[number] == nil {
			p.create(number, false)
		}
	}
	have, lingering := len(p.counted()), count(p.members, p.lingers)
	if p.s.cutOff {
		have += p.lost()
	}
	wanted, surge := s.Spec.Count, p.surge(false)
	for number := 0; have < wanted+surge && !p.exhausted(); have++ {
		extra := have >= wanted
		if extra && p.s.room <= 0 || !extra && have+lingering >= wanted {
			return
		}
		number = p.nextNumber(number, p.s.taken)
		p.add(number)
		if p.byNumber[number] == nil && !p.create(number, extra) && extra {
			p.drop(number)
		}
	}
}

// lastGood returns the newest revision that was rolled out completely, or nil.
func (r *roster) lastGood() *cluster.Revision {
	if r.service.Current.Good {
		return &r.service.Current
	}
	return r.service.Previous
}

// revisionOfNew chooses the revision for a new instance. While the update is halted, it chooses the
// last good revision, unless the instance would get volumes that a newer revision may have
// migrated.
func (p *planner) revisionOfNew(number int) *cluster.Revision {
	s, good := &p.service, p.lastGood()
	if !p.halted() || good == nil || good == &s.Current {
		return &s.Current
	}
	shared := slices.ContainsFunc(good.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Volume != "" })
	inUse := slices.ContainsFunc(p.staying(), func(m *member) bool { return m.Revision == good.Number })
	if hasLastingVolumes(good.Spec) && slices.Contains(s.Ahead, number) || shared && len(s.Ahead) > 0 && !inUse {
		return &s.Current
	}
	good = new(*good)
	good.Secrets = versionsOf(*good, p.s.secrets)
	return good
}

// create adds an instance. One that stands in for a lost instance may exceed the quota.
func (p *planner) create(number int, extra bool) bool {
	s := &p.service
	if p.exhausted() || p.s.refused[number] {
		return false
	}
	revision := p.revisionOfNew(number)
	current := revision == &s.Current
	if current && s.Waits() && !revision.Good {
		return false
	}
	m := &member{Instance: cluster.Instance{Number: number, Labels: s.Spec.Labels}}
	p.edit(m)
	m.Name, m.Desired, m.State = state.MemberName(*s, number), cluster.WantActive, cluster.Pending
	m.Member.Cohort, m.Member.Extra = p.cohortOf(revision), extra
	if extra || current && (s.Rollout.Active() || s.Rollout.Halted()) {
		m.Member.Trial = p.s.now
	}
	m.adopt(revision)
	p.joinSecurityGroups(m)
	if m.Spec.Pull = pullPolicy(revision, current && m.onTrial() && p.mustPull()); !current {
		m.needs = changesTo(&s.Current)(m)
	}
	lost := p.lost()
	m.beyondQuota = !extra && lost > 0 && len(p.counted())+lost > s.Spec.Count
	p.members, p.byNumber[number] = append(p.members, m), m
	if _, has := s.Shares[number]; !has {
		p.s.room--
	}
	return true
}

// cohortOf returns the cohort for a new instance of a revision. It is the cohort of the existing
// instances that the revision does not replace, so that placement spreads them all.
func (p *planner) cohortOf(revision *cluster.Revision) uint64 {
	needs := changesTo(revision)
	for _, m := range p.members {
		if p.wants(m.Number) && !m.leaving() && needs(m) < replace {
			return m.Member.Cohort
		}
	}
	return revision.Cohort
}
