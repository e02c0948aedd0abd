package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// situation is all that the next steps of a service depend on.
type situation struct {
	service cluster.Service
	members []member
	secrets map[string]uint64 // newest versions of the secrets of its revisions
	room    int               // how many more instances the quota and the subnet hold
	cutOff  bool              // most nodes are missing
	taken   func(number int) bool
	dropped func() string // names a volume that a rollback would detach
	waiting waiting       // for its dependencies
	needed  bool          // it is being deleted, but its dependents stop first

	now   time.Time
	since time.Time // when this leader began; deadlines do not run without one

	limit   int          // most steps
	refused map[int]bool // numbers whose step the store has just refused
	refusal string       // why it refused the first
}

// decision is what to write in one transaction.
type decision struct {
	row    cluster.Service
	runs   cluster.Revision // of new instances; not the row's current one while it waits
	gone   bool             // remove the service
	steps  []step
	events []cluster.Event
	due    time.Time // when to plan again even if nothing changes; zero is never
}

// step changes one instance, or creates one if after has no id.
type step struct {
	before, after cluster.Instance
	beyondQuota   bool
}

// plan decides the next steps of a service. It is pure, but takes the members over.
func plan(s situation) decision {
	if s.service.Waits() {
		return planWait(s)
	}
	p := newPlanner(s)
	switch {
	case s.needed:
	case s.service.Deleting:
		p.service.Numbers = nil
		p.dismiss()
		p.gone = len(p.members) == 0
	case p.rotate(), p.abandonPull(), p.judge(): // the revision or the rollout has changed, so the next plan acts
	default:
		p.dismiss()
		p.note()
		p.repair()
		p.update()
		p.shrink()
		p.fill()
		p.conclude()
	}
	return p.finish()
}

func newPlanner(s situation) *planner {
	return &planner{roster: newRoster(s.service, s.members), s: s, policy: s.service.Policy(), stepOf: map[*member]int{}}
}

func (p *planner) finish() decision {
	for m, k := range p.stepOf {
		p.steps[k].after = m.Instance
	}
	p.row, p.runs = p.service, p.service.Current
	return p.decision
}

// planner changes its roster as it decides, so each phase sees what the earlier ones did.
type planner struct {
	*roster
	decision
	s      situation
	policy cluster.UpdatePolicy
	stepOf map[*member]int // index in steps
}

// edit reports whether a member may be changed in this transaction, and makes it a step.
func (p *planner) edit(m *member) bool {
	if _, has := p.stepOf[m]; has {
		return true
	}
	if len(p.steps) >= p.s.limit {
		return false
	}
	p.stepOf[m] = len(p.steps)
	p.steps = append(p.steps, step{before: m.Instance})
	return true
}

// attempt is edit for a change that the store may refuse, because it needs quota or volumes.
func (p *planner) attempt(m *member) bool { return !p.s.refused[m.Number] && p.edit(m) }

// reached reports whether a time has come. If not, the service is planned again then.
func (p *planner) reached(t time.Time) bool {
	if !p.s.now.Before(t) {
		return true
	}
	if p.due.IsZero() || t.Before(p.due) {
		p.due = t
	}
	return false
}

func (p *planner) tell(m *member, severity cluster.Severity, reason, format string, arguments ...any) {
	p.events = append(p.events, state.InstanceEvent(m.Instance, severity, reason, fmt.Sprintf(format, arguments...)))
}

// dismiss stops the instances that have lost their number, and deletes them when they have stopped.
func (p *planner) dismiss() {
	for _, m := range p.members {
		unwanted := m.Retired || !p.wants(m.Number) && (!m.Member.Kept || p.service.Deleting)
		if unwanted && m.Desired != cluster.WantDeleted && (m.Desired == cluster.WantActive || !m.Retired || state.Ended(m.State)) && p.edit(m) {
			p.retire(m)
		}
	}
}

func (p *planner) retire(m *member) {
	if event := state.DiscardEvent(m.Instance, "its node is being evacuated"); m.evacuating && !m.Retired && event.Reason != "" {
		p.events = append(p.events, event)
	}
	m.Retired, m.Desired, m.Member.Restarting = true, cluster.WantStopped, false
	if state.Ended(m.State) {
		state.WantDeleted(&m.Instance, p.s.now)
	}
}

// note records what needs no step on a node: who has served, who has passed the gate, and changes
// that leave instances running.
func (p *planner) note() {
	for _, m := range p.staying() {
		if m.good() && !m.Member.Served && p.edit(m) {
			m.Member.Served = true
		}
		if m.onTrial() && !m.outdated() && p.passes(m) && p.edit(m) {
			m.Member.Trial = time.Time{}
			if m.Spec.Pull == cluster.PullAlways {
				m.Spec.Pull = cluster.PullNewer // a later move must not depend on the registry
			}
		}
		if !m.outdated() && m.Revision != p.service.Current.Number && p.attempt(m) {
			p.adopt(m)
		}
		if !maps.Equal(m.Labels, p.service.Spec.Labels) && p.edit(m) {
			m.Labels = p.service.Spec.Labels
		}
	}
}

// passes reports whether an instance on trial is through the gate. Only an update has something to
// protect by waiting for it to be stable.
func (p *planner) passes(m *member) bool {
	updating := p.service.Revisions > 1 && (p.service.Rollout.Active() || p.service.Rollout.Halted())
	if !m.good() || m.ended() || !updating {
		return m.good()
	}
	return p.reached(latest(m.ReadySince(), m.Member.Trial).Add(time.Duration(*p.policy.Stable)))
}

// adopt gives an instance the current revision.
func (p *planner) adopt(m *member) {
	current, pull := p.service.Current, m.Spec.Pull
	m.Revision, m.Workload, m.Spec, m.Image, m.needs = current.Number, current.Workload, current.Spec, current.Image, relabel
	m.Member.Secrets, m.Member.Restarts, m.Member.Pulls = current.Secrets, current.Restarts, current.Pulls
	m.Member.VolumeImages = state.VolumeDigests(current.Recipe)
	if current.Pulls > 0 && m.Spec.Pull == cluster.PullMissing {
		m.Spec.Pull = cluster.PullNewer
		if pull == cluster.PullAlways {
			m.Spec.Pull = pull
		}
	}
}

// shrink gives up the numbers that the service no longer needs: after an update's extra instance
// has done its part, and when a lost instance has returned.
func (p *planner) shrink() {
	counted := p.counted()
	surplus := len(counted) - p.service.Spec.Count - p.surge(true)
	if surplus <= 0 {
		return
	}
	for _, number := range p.surplusOrder(counted) {
		m := p.byNumber[number]
		switch {
		case surplus == 0:
			return
		case p.vacant(number):
		case m.stopped(), m.excused(), m.onTrial() && m.Member.Served && !m.outdated():
			continue
		case m.outdated() && m.needs < replace && (m.good() || m.Member.Served), m.evacuating && m.good():
			continue // update takes it down when its turn comes
		case m.good() && !p.spares(m, p.running()), !p.edit(m):
			return
		case m.protected() && !(m.needs == replace && p.service.Rollout.Force):
			m.Member.Kept, m.Member.Restarting, m.Desired = true, false, cluster.WantStopped
			p.tell(m, cluster.Warning, "InstanceKept", "Service %s %s.", p.service.Name, keeps(m))
		default:
			p.retire(m)
		}
		p.drop(number)
		surplus--
	}
}

func keeps(m *member) string {
	return fmt.Sprintf("has stopped an extra instance, and keeps %s; `ciao delete instance %s` discards it", m.data(), m.Name)
}

// surplusOrder is expendable, but keeps the oldest of the ready instances, and above all of those
// with data: the one that was lost or restarted, and not its stand-in.
func (p *planner) surplusOrder(numbers []int) []int {
	order := p.expendable(numbers)
	if hasLastingVolumes(p.service.Current.Spec) {
		return order
	}
	worth := func(number int) (rank int, created time.Time) {
		switch m := p.byNumber[number]; {
		case m == nil || m.outdated():
		case m.protected():
			return 2, m.Created
		case m.good() && !m.evacuating:
			return 1, m.Created
		}
		return 0, time.Time{}
	}
	slices.SortStableFunc(order, func(a, b int) int {
		x, xCreated := worth(a)
		y, yCreated := worth(b)
		return cmp.Or(x-y, yCreated.Compare(xCreated))
	})
	return order
}

// running is how many instances should be ready.
func (p *planner) running() int { return p.service.Spec.Count - count(p.staying(), (*member).stopped) }

// spares reports whether at least floor instances are ready without this one. Instances on trial do
// not make up for one that has passed the gate.
func (p *planner) spares(m *member, floor int) bool {
	staying := p.staying()
	proven := count(staying, func(m *member) bool { return m.good() && !m.onTrial() })
	return count(staying, (*member).good) > floor && (m.onTrial() || proven > floor)
}

// fill creates an instance for each number without one, and adds numbers up to the count.
func (p *planner) fill() {
	for _, number := range p.service.Numbers {
		if p.byNumber[number] == nil {
			p.create(number, false)
		}
	}
	have := len(p.counted())
	if p.s.cutOff {
		have = len(p.service.Numbers)
	}
	wanted, surge := p.service.Spec.Count, p.surge(false)
	for number := 0; have < wanted+surge && len(p.steps) < p.s.limit && len(p.s.refused) < maxRefusals; have++ {
		extra := have >= wanted
		if extra && (p.s.room <= 0 || p.inFlight() >= p.policy.Parallel) {
			return
		}
		number = p.nextNumber(number, p.s.taken)
		p.add(number)
		if p.byNumber[number] == nil && !p.create(number, extra) && extra {
			p.drop(number)
		}
	}
}

// maxRefusals is after how many refused steps a plan creates nothing more.
const maxRefusals = 8

// create adds an instance. One that stands in for a lost instance may exceed the quota.
func (p *planner) create(number int, extra bool) bool {
	m := &member{Instance: cluster.Instance{Number: number, Labels: p.service.Spec.Labels}}
	if len(p.s.refused) >= maxRefusals || !p.attempt(m) {
		return false
	}
	m.Name, m.Desired, m.State = state.MemberName(p.service, number), cluster.WantActive, cluster.Pending
	m.Member.Cohort = p.service.Current.Cohort
	if rollout := p.service.Rollout; extra || rollout.Active() || rollout.Halted() {
		m.Member.Trial = p.s.now
		if p.service.Current.Pulls > 0 && !p.service.Current.Good {
			m.Spec.Pull = cluster.PullAlways
		}
	}
	p.adopt(m)
	numbers := len(p.service.Numbers)
	p.steps[p.stepOf[m]].beyondQuota = !extra && numbers > p.service.Spec.Count && numbers > len(p.counted())
	p.members, p.byNumber[number] = append(p.members, m), m
	p.s.room--
	return true
}

func latest(times ...time.Time) (last time.Time) {
	for _, t := range times {
		if t.After(last) {
			last = t
		}
	}
	return last
}
