package service

import (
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
	dropped func(to cluster.Revision) string // names the mounts that a rollback would detach
	waiting waiting                          // for its dependencies
	needed  bool                             // it is being deleted, but its dependents stop first
	// busy returns when another service of its project was last starting; zero if there is none
	busy func() time.Time
	logs bool // the loop can read the logs of instances

	now   time.Time
	since time.Time // when this leader began; deadlines do not run without one

	watch time.Duration // as loop.Env.UpdateWatch

	limit   int          // most steps
	refused map[int]bool // numbers whose step the store has just refused
	refusal string       // why it refused the first
}

// decision is what to write in one transaction.
type decision struct {
	row     cluster.Service
	gone    bool // remove the service
	steps   []step
	events  []cluster.Event
	errands []errand  // that are open after the steps
	due     time.Time // when to plan again even if nothing changes; zero is never
	// the row is written even if it is unchanged, so that the steps conflict with [TakeTurn]
	racesMove bool
}

// step changes one instance, or creates one if after has no id.
type step struct {
	before, after cluster.Instance
	beyondQuota   bool
}

// plan decides the next steps of a service. It is pure, but takes the members over.
func plan(s situation) decision {
	p := &planner{roster: newRoster(s.service, s.members), s: s, policy: s.service.Policy()}
	switch {
	case s.needed:
	case s.service.Deleting:
		p.service.Numbers = nil
		p.dismiss()
		p.gone = len(p.members) == 0
	default:
		p.maintain()
	}
	return p.finish()
}

// maintain runs the phases of a plan. One that changes the revision or the state of the rollout,
// or asks for a log, ends the plan, and the next plan acts on that change.
func (p *planner) maintain() {
	p.notePins()
	p.noteAnswers()
	p.noteDeaths()
	p.noteFailing()
	if p.noteDependencies() || !p.service.Waits() && (p.rotate() || p.reopen() || p.abandonPull() || p.judge() || p.saveFailedLog()) {
		return
	}
	p.dismiss()
	p.sideline()
	p.note()
	p.repair()
	p.shrink()
	if p.update() {
		return
	}
	p.fill()
	p.noteObstacle()
	p.conclude()
}

func (p *planner) finish() decision {
	p.steps = make([]step, len(p.edits))
	for k, e := range p.edits {
		p.steps[k] = step{before: *e.before, after: e.member.Instance, beyondQuota: e.member.beyondQuota}
	}
	p.racesMove = len(p.steps) > 0 && slices.ContainsFunc(p.members, func(m *member) bool { return m.movable })
	p.noteAhead()
	p.noteRunning()
	p.releaseShares()
	p.row, p.errands = p.service, p.openErrands()
	return p.decision
}

// planner changes its roster as it decides, so each phase sees what the earlier ones did.
type planner struct {
	*roster
	decision
	s      situation
	policy cluster.UpdatePolicy
	edits  []edited
}

type edited struct {
	member *member
	before *cluster.Instance
}

// edit reports whether a member may be changed in this transaction, and makes it a step.
func (p *planner) edit(m *member) bool {
	if !m.edited && len(p.edits) < p.s.limit && p.reached(m.Member.LogUntil) {
		p.edits, m.edited = append(p.edits, edited{m, new(m.Instance)}), true
	}
	return m.edited
}

// attempt is edit for a change that the store may refuse, because it needs quota or volumes.
func (p *planner) attempt(m *member) bool { return !p.s.refused[m.Number] && p.edit(m) }

// maxRefusals is the number of refused steps after which a plan stops creating and updating
// instances.
const maxRefusals = 8

// exhausted reports whether the plan has no room for more steps, or too many have been refused.
func (p *planner) exhausted() bool {
	return len(p.edits) >= p.s.limit || len(p.s.refused) >= maxRefusals
}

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

// overdue reports whether the update's deadline has passed for something that began at a time.
func (p *planner) overdue(begun time.Time) bool {
	return p.reached(latest(begun, p.s.since).Add(time.Duration(p.policy.Deadline)))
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
	if m.evacuating && !m.Retired {
		if event := state.DiscardEvent(m.Instance, "its node is being evacuated"); event.Reason != "" {
			p.events = append(p.events, event)
		}
	}
	m.Retired, m.Desired, m.Member.Restarting = true, cluster.WantStopped, false
	if state.Ended(m.State) {
		m.Purge = m.Purge || p.service.Purge
		state.WantDeleted(&m.Instance, p.s.now)
	}
}

// sideline withholds connections from stranded instances for as long as others are ready. They keep
// running, so that they can return like the instances of a node that was cut off.
func (p *planner) sideline() {
	served := slices.ContainsFunc(p.staying(), (*member).good)
	for _, m := range p.members {
		if wanted := served && m.stranded && m.away && state.Runs(m.Instance); m.Member.Sidelined != wanted && p.edit(m) {
			m.Member.Sidelined = wanted
		}
	}
}

// note makes the changes that affect only the store: it marks instances that have become ready or
// have stayed ready for long enough, and applies updates that need no restart.
func (p *planner) note() {
	surplus, rollout := len(p.counted()) > p.service.Spec.Count, p.service.Rollout
	// Instances that were stopped or missing are updated after the rollout is complete.
	updating := p.service.Revisions > 1 && (rollout.Active() || rollout.Halted() || slices.ContainsFunc(p.staying(), (*member).outdated))
	proven := slices.ContainsFunc(p.staying(), func(m *member) bool {
		return m.Revision == p.service.Current.Number && m.good() && !m.onTrial()
	})
	for _, m := range p.staying() {
		if m.passing() && !m.Member.Served && p.edit(m) {
			m.Member.Served = true
		}
		if m.onTrial() && !m.died && p.passes(m, updating) && p.hasStayedUp(m, proven) && p.edit(m) {
			m.Member.Trial, m.Member.Rechecking = time.Time{}, false
			if m.Spec.Pull == cluster.PullAlways {
				m.Spec.Pull = cluster.PullNewer // a later move must not depend on the registry
			}
		}
		if m.Member.Extra && !surplus && !m.onTrial() && !p.parked(m) && p.edit(m) {
			m.Member.Extra = false
		}
		if !m.outdated() && m.Revision != p.service.Current.Number && !p.service.Waits() && p.attempt(m) {
			m.adopt(&p.service.Current)
		}
		if !maps.Equal(m.Labels, p.service.Spec.Labels) && p.edit(m) {
			m.Labels = p.service.Spec.Labels
		}
		p.joinSecurityGroups(m)
	}
}

// passes reports whether an instance has passed its trial. Only during an update must it also have
// been ready for the stable period.
func (p *planner) passes(m *member, updating bool) bool {
	if !m.good() || m.ended() || !updating {
		return m.good()
	}
	if m.Member.Rechecking && m.unjudged { // it is ready by the old check, and the new one cannot run
		if p.reached(m.Member.Trial.Add(-p.timeToFail()/2)) && p.edit(m) {
			m.Member.Trial = p.s.now.Add(p.timeToFail())
		}
		return false
	}
	return p.reached(latest(m.ReadySince(), m.Member.Trial).Add(time.Duration(*p.policy.Stable)))
}

// hasStayedUp reports whether a ready instance has run for long enough to end its trial. Once
// another one has proven the revision, an update waits only for those that have crashed.
func (p *planner) hasStayedUp(m *member, proven bool) bool {
	return proven && m.Restarts == 0 || p.reached(m.settlesAt())
}

// adopt gives an instance a revision.
func (m *member) adopt(r *cluster.Revision) {
	pull := m.Spec.Pull
	if _, needed := compare(cluster.Recipe{Spec: m.Spec, Image: m.Image}, r.Recipe); m.ID == "" || m.needs == restart && (needed == replace || m.lags(r)) {
		m.Pin = r.Pin // its next container is made from the image
	}
	m.Revision, m.Workload, m.Spec, m.Image, m.needs = r.Number, r.Workload, r.Spec, r.Image, relabel
	m.Member.Secrets, m.Member.Restarts, m.Member.Pulls = r.Secrets, r.Restarts, r.Pulls
	m.Member.Recreates, m.Member.Resolves, m.Member.VolumeImages = r.Recreates, r.Resolves, state.VolumeDigests(r.Recipe)
	m.Spec.Pull = pullPolicy(r, pull == cluster.PullAlways)
}

// noteAhead records the numbers whose volumes the current revision has used while it is unproven.
func (p *planner) noteAhead() {
	s := &p.service
	lasting := func(v cluster.VolumeSpec) bool { return !v.Ephemeral }
	if s.Current.Good || s.Previous == nil || !slices.ContainsFunc(s.Current.Spec.Volumes, lasting) {
		return
	}
	for _, m := range p.members {
		if at, found := slices.BinarySearch(s.Ahead, m.Number); !found && m.Revision == s.Current.Number {
			s.Ahead = slices.Insert(slices.Clone(s.Ahead), at, m.Number)
		}
	}
}

func latest(times ...time.Time) (last time.Time) {
	for _, t := range times {
		if t.After(last) {
			last = t
		}
	}
	return last
}
