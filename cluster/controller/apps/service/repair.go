package service

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// The pause before a restart doubles with each one. Restarts that are further apart than
// forgetRetries do not add up.
const (
	firstPause     = 5 * time.Second
	longestFailed  = time.Minute
	longestUnready = 5 * time.Minute
	forgetRetries  = 15 * time.Minute
)

// repair starts instances again: those that the service has stopped, those that have failed, and
// those that keep failing their health check. One that was filling its node's disk waits for a
// user.
func (p *planner) repair() {
	var unhealthy []*member
	busy := false
	for _, m := range p.staying() {
		failed := m.Desired == cluster.WantActive && state.Ended(m.State) && !m.exitedForGood() && m.Cause != cluster.CauseOutgrown
		switch {
		case m.Member.Restarting && m.Desired == cluster.WantActive && p.edit(m): // a user was faster
			m.Desired = cluster.WantStopped
		case m.Member.Restarting && state.Ended(m.State) && p.attempt(m):
			if m.awaitsMounts(&p.service.Current) && !p.halted() && p.hasTurn(m, false) {
				p.takeDown(m, false)
			}
			p.start(m)
		case failed && !m.Member.Restarting && p.reached(m.Changed.Add(wait.Backoff(firstPause, longestFailed, p.retries(m)))) && p.attempt(m):
			p.retry(m)
			p.start(m)
		case p.unhealthy(m):
			unhealthy = append(unhealthy, m)
		}
		busy = busy || m.Member.Restarting || p.recovering(m)
	}
	if !busy && !p.s.cutOff {
		p.restartOne(unhealthy)
	}
}

// awaitsMounts reports whether a restart would give an instance the edited mounts of a revision.
func (m *member) awaitsMounts(to *cluster.Revision) bool {
	return m.needs == restart && editsMounts(m.Spec.Files, m.Member.VolumeImages, to.Recipe)
}

// LeaveStartToService has a service start its stopped instance, if the instance would otherwise run
// once more with the old content of its mounts. It reports whether it did.
func LeaveStartToService(r store.Reader, i *cluster.Instance) bool {
	s, err := state.Services.Get(r, i.Service)
	m := &member{Instance: *i}
	if err != nil || !m.stopped() || i.State != cluster.Stopped || i.Member.Kept || state.IsHeld(*i) {
		return false
	}
	m.needs = changesTo(&s.Current)(m)
	i.Member.Restarting = m.awaitsMounts(&s.Current)
	return i.Member.Restarting
}

func (p *planner) retries(m *member) int {
	if p.s.now.Sub(m.Member.Retried) > forgetRetries {
		return 0
	}
	return m.Member.Retries
}

func (p *planner) retry(m *member) { m.Member.Retries, m.Member.Retried = p.retries(m)+1, p.s.now }

// start starts an instance that has ended. The time that it took to stop does not count against its
// deadline.
func (p *planner) start(m *member) {
	if m.Member.Restarting && m.onTrial() {
		m.Member.Trial = p.s.now
	}
	m.Member.Restarting = false
	state.Restart(&m.Instance, p.s.now)
}

// unhealthy reports whether an instance needs a restart for its health. An update decides about its
// own instances.
func (p *planner) unhealthy(m *member) bool {
	return state.Runs(m.Instance) && failsForGood(m) && !m.excused() && !m.Spec.Health.WithDefaults().NoRestart &&
		!(m.onTrial() && p.service.Rollout.Active())
}

func failsForGood(m *member) bool {
	return m.Probe.Status == cluster.HealthFailed || m.Check.Status == cluster.HealthFailed
}

// recovering reports whether the outcome of an instance's last restart is still open. Others wait
// for that, but no longer than an update would.
func (p *planner) recovering(m *member) bool {
	open := m.Desired == cluster.WantActive && !state.Ended(m.State) && m.State != cluster.Pending && !m.good() && !failsForGood(m)
	return open && !p.reached(m.Member.Retried.Add(time.Duration(p.policy.Deadline)))
}

// restartOne stops the unhealthy instance whose last restart is the longest ago.
func (p *planner) restartOne(unhealthy []*member) {
	sorting.SortStable(unhealthy, func(a, b *member) int { return a.Member.Retried.Compare(b.Member.Retried) })
	for _, m := range unhealthy {
		if n := p.retries(m); n > 0 && !p.reached(m.Member.Retried.Add(wait.Backoff(firstPause, longestUnready, n))) || !p.edit(m) {
			continue
		}
		summary := "Service " + p.service.Name + " restarts instance " + m.Name
		p.tell(m, cluster.Warning, "Unhealthy", "%s, which %s", summary, m.trouble())
		p.events[len(p.events)-1].Summary = summary
		p.retry(m)
		m.Member.Restarting, m.Desired = true, cluster.WantStopped
		return
	}
}
