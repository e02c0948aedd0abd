package service

import (
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// guarantee is one of those in docs/use/services.md.
type guarantee string

const (
	sparesForFailed  guarantee = "no ready instance stops for a revision that has been tried and has never been ready"
	hasSuccessor     guarantee = "no ready instance stops if its successor cannot be created"
	pullsFirst       guarantee = "no ready instance stops for an image that cannot be pulled"
	keepsCapacity    guarantee = "at most update.parallel instances are out of service"
	keepsSpread      guarantee = "instances stay spread"
	fillsWithGood    guarantee = "the last good revision fills the gaps of a stopped update"
	keepsVolumeAhead guarantee = "only a rollback gives a volume back to an older revision"
	runsOnce         guarantee = "on_lost: wait never runs more copies than the count"
	tellsTheTruth    guarantee = "a settled service has its count of instances, and no others"
	keepsSite        guarantee = "with start-first, a host always has a working instance, and no other gets requests"
	staysUp          guarantee = "an update whose program dies within seconds never becomes good"
	converges        guarantee = "the service converges when the faults end"
)

// referee is what the model remembers in order to judge plans. It never reads the planner's notes.
type referee struct {
	broken   map[guarantee]int // with the length of the story at that time
	limited  bool              // there has been a quota
	helpless bool              // the update stands still, and there is no good revision for an extra instance

	watched        uint64 // the revision that failed and proved are about
	failed, proved bool
	owed           map[int]uint64 // numbers whose ready instance was stopped for a revision
	migrated       map[int]bool   // numbers that have had a revision since the last good one
}

// outage is a ready instance that ciao has taken out of service.
type outage struct {
	cluster.Instance
	evacuated bool
	surplus   bool // it has lost its number, and gets no successor
}

func (m *model) breaks(g guarantee, how string) {
	m.say("BROKEN: %s", how)
	if _, known := m.broken[g]; !known {
		if m.broken == nil {
			m.broken = map[guarantee]int{}
		}
		m.broken[g] = len(m.story)
	}
}

func (m *model) wants(number int) bool { return slices.Contains(m.service.Numbers, number) }

func (m *model) stays(i *modelInstance) bool {
	return m.wants(i.Number) && !i.Retired && i.Desired != cluster.WantDeleted
}

func (m *model) serves(i *modelInstance) bool {
	return i.Ready() && i.works() && m.listens(i) && !m.away(&i.Instance) && m.stays(i)
}

func (m *model) count(holds func(*modelInstance) bool) (n int) {
	for _, i := range m.instances {
		if holds(i) {
			n++
		}
	}
	return n
}

// crowded reports whether the service has more numbers than its count, without lost instances.
func (m *model) crowded() bool {
	missing := m.count(func(i *modelInstance) bool {
		return m.wants(i.Number) && i.State == cluster.Missing && m.service.Lost() == cluster.ReplaceLost
	})
	return len(m.service.Numbers)-missing > m.service.Spec.Count
}

// retried notes a request that tries the current revision afresh.
func (m *model) retried() { m.watched, m.failed, m.proved = m.service.Current.Number, false, false }

// watchRevision notes whether the current revision has been tried in vain, and whether it has
// worked. A new value of a secret does not make up for a workload that has never worked.
func (m *model) watchRevision() {
	s := &m.service
	if s.Current.Number != m.watched {
		untried := !s.Rollout.Back && (s.Previous == nil || s.Previous.Spec.Image != s.Current.Spec.Image)
		if m.watched = s.Current.Number; !untried {
			m.retried()
		}
	}
	for _, i := range m.instances {
		newest := i.Member.Secrets["key"] == uint64(len(m.secrets))
		if i.Revision == s.Current.Number && m.stays(i) && maps.Equal(i.Member.Secrets, s.Current.Secrets) && (newest || !s.Rollout.Back) {
			judged := !m.away(&i.Instance) && !m.cnciAway && i.Desired == cluster.WantActive
			ready := i.Ready() && m.answers(i)
			tried := !s.Current.Good && !i.Member.Trial.IsZero() && !i.Member.Restarting && (i.State == cluster.Active && !ready || i.Restarts > 0)
			m.failed = m.failed || tried || judged && (i.State == cluster.Failed || i.Probe.Fails())
			m.proved = m.proved || ready
		}
	}
}

// checkSteps judges the steps of a plan before they are taken, and returns the outages they cause.
func (m *model) checkSteps(before cluster.Service, d decision) (down []outage) {
	s := &m.service
	m.helpless = before.Rollout.Halted() && !before.Current.Good && before.Previous == nil
	if s.Current.Good || s.Rollout.Back {
		clear(m.migrated)
	}
	for k := range d.steps {
		after := &d.steps[k].after
		at := slices.IndexFunc(m.instances, func(i *modelInstance) bool { return i.ID == after.ID })
		if at < 0 {
			m.checkCreation(before, d, after)
			continue
		}
		i := m.instances[at]
		if !slices.Contains(before.Numbers, i.Number) || i.Retired || m.away(&i.Instance) || !i.works() || !m.answers(i) {
			continue
		}
		checked := m.now.Sub(i.Changed) >= modelDeadline || i.Spec.Image != s.Current.Spec.Image && !s.Rollout.Halted()
		if i.returned && state.Runs(i.Instance) && after.Retired && !checked && i.Member.Trial.IsZero() &&
			!m.mustLeave(&i.Instance) && len(i.Spec.Volumes) == 0 {
			m.breaks(keepsSpread, "an instance that has returned is deleted before its check")
		}
		if i.Ready() && (!after.Ready() || portOf(after.Spec) == wrongPort) {
			down = append(down, outage{Instance: i.Instance, evacuated: m.mustLeave(&i.Instance), surplus: !m.wants(i.Number)})
		}
	}
	return down
}

func (m *model) checkCreation(before cluster.Service, d decision, i *cluster.Instance) {
	s := &m.service
	delete(m.owed, i.Number)
	if !s.Current.Good && s.Previous != nil && !s.Rollout.Back {
		isNew := i.Revision == s.Current.Number
		switch {
		case !isNew && m.migrated[i.Number]:
			m.breaks(keepsVolumeAhead, "the last good revision gets the volume of a newer one")
		case isNew && s.Rollout.Halted() && before.Rollout.Halted() && len(i.Spec.Volumes) == 0:
			m.breaks(fillsWithGood, "a new instance gets the revision of a stopped update")
		case isNew && len(i.Spec.Volumes) > 0:
			if m.migrated == nil {
				m.migrated = map[int]bool{}
			}
			m.migrated[i.Number] = true
		}
	}
	alike := func(other *modelInstance) bool {
		return m.stays(other) && other.Spec.Image == i.Spec.Image && slices.Equal(other.Spec.Command, i.Spec.Command)
	}
	if m.count(alike) > 0 && m.count(func(other *modelInstance) bool { return alike(other) && other.Member.Cohort == i.Member.Cohort }) == 0 {
		m.breaks(keepsSpread, "placement does not know the peers of a new instance")
	}
	if s.Lost() == cluster.WaitForLost && i.Spec.Drain == stopFirst && !slices.Contains(before.Numbers, i.Number) {
		copies := m.count(func(other *modelInstance) bool { return !state.Ended(other.State) })
		for k := range d.steps {
			if d.steps[k].after.ID == "" {
				copies++
			}
		}
		if copies > s.Spec.Count && m.count(func(other *modelInstance) bool { return !m.wants(other.Number) }) > 0 {
			m.breaks(runsOnce, "an instance is created while another may still run in its place")
		}
	}
}

func (m *model) checkRefusal(i *cluster.Instance) {
	if i.ID == "" && m.owed[i.Number] == i.Revision {
		m.breaks(hasSuccessor, "the quota refuses the successor")
	}
}

// checkOutage judges what is left after ready instances were taken out of service.
func (m *model) checkOutage(down []outage) {
	maps.DeleteFunc(m.owed, func(number int, _ uint64) bool { return !m.wants(number) })
	if len(down) == 0 {
		return
	}
	s := &m.service
	stopped := func(i *modelInstance) bool {
		return m.stays(i) && i.Desired == cluster.WantStopped && !i.Member.Restarting
	}
	serving, wanted := m.count(m.serves), s.Spec.Count-m.count(stopped)
	turns := 0
	for _, o := range down {
		if !o.surplus {
			turns++
		}
	}
	for _, o := range down {
		floor := wanted - s.Policy().Parallel
		cramped := m.limited || m.cutOff() || m.helpless || s.Rollout.Halted() && o.evacuated && o.Member.Extra
		switch {
		case o.evacuated && o.surplus: // it was replaced, and others may be unready by themselves
			floor = wanted - (len(s.Numbers) - serving - m.count(stopped))
		case o.surplus: // the same plan may go on to take others down for the update
			floor = wanted - turns
		case o.Spec.Drain == startFirst && !cramped:
			floor = wanted
		}
		if serving < floor {
			m.breaks(keepsCapacity, "too few instances are left")
		}
		switch {
		case o.evacuated:
		case o.surplus:
			m.checkSurplus(o.Instance)
		case m.failed && !m.proved:
			m.breaks(sparesForFailed, "a ready instance is stopped")
		case s.Current.Spec.Image == "absent" && o.Spec.Image != "absent":
			m.breaks(pullsFirst, "a ready instance is stopped")
		case o.Spec.Image != s.Current.Spec.Image && m.wants(o.Number):
			if m.owed == nil {
				m.owed = map[int]uint64{}
			}
			m.owed[o.Number] = s.Current.Number
		}
	}
}

// checkSurplus judges the choice among equal instances of one that the service no longer needs.
func (m *model) checkSurplus(removed cluster.Instance) {
	s := &m.service
	unequal := func(i *modelInstance) bool {
		behind := i.Revision != s.Current.Number || !maps.Equal(i.Member.Secrets, s.Current.Secrets) || !i.Member.Trial.IsZero()
		return (m.stays(i) || i.ID == removed.ID) && (behind || m.mustLeave(&i.Instance)) || i.ID == removed.ID && i.extra
	}
	if len(removed.Spec.Volumes) > 0 || m.count(unequal) > 0 {
		return
	}
	on := func(node string) int {
		return m.count(func(i *modelInstance) bool { return i.Node == node && m.serves(i) && !(i.extra && i.Member.Extra) })
	}
	if max(on("a"), on("b"), on("c"), on("d")) > on(removed.Node)+1 {
		m.breaks(keepsSpread, "an instance is removed although another node has more")
	}
}

// checkGood judges a revision that a plan has found good.
func (m *model) checkGood(before cluster.Service) {
	if s := &m.service; s.Current.Good && !before.Current.Good && s.Current.Spec.Image == "dying" {
		m.breaks(staysUp, "its revision is good")
	}
}

// checkStatus judges the state for which --wait waits.
func (m *model) checkStatus() {
	s := &m.service
	if s.Rollout.Active() || s.Rollout.Halted() || !newRoster(*s, m.members()).status().Settled {
		return
	}
	givenUp := func(i *modelInstance) bool {
		return s.Lost() == cluster.ReplaceLost && (m.away(&i.Instance) || i.State == cluster.Missing) && !(i.Ready() && m.stays(i))
	}
	runs := func(i *modelInstance) bool { return i.Ready() && i.Spec.Image == s.Current.Spec.Image }
	if m.count(runs) != s.Spec.Count || m.count(func(i *modelInstance) bool { return !givenUp(i) }) != s.Spec.Count {
		m.breaks(tellsTheTruth, "the service counts as settled")
	}
}

// rests reports whether the service has done all that it can do without a request.
func (m *model) rests() bool {
	s := &m.service
	sound := func(spec cluster.WorkloadSpec) bool {
		return strings.HasPrefix(spec.Image, "good") && portOf(spec) != wrongPort
	}
	busy := func(i *modelInstance) bool { return !m.stays(i) || sound(i.Spec) && m.listens(i) && !m.serves(i) }
	serving := m.count(m.serves)
	switch {
	case s.Rollout.Active(), m.count(busy) > 0, len(m.instances) < s.Spec.Count:
		return false
	case serving >= s.Spec.Count && m.count(func(i *modelInstance) bool { return m.mustLeave(&i.Instance) }) > 0:
		return false
	case s.Rollout.State == paused, !sound(s.Current.Spec), s.Rollout.Halted() && m.failed:
		return true
	}
	return s.Rollout.State != cluster.RolloutFailed && newRoster(*s, m.members()).status().Settled
}
