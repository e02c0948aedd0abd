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

// revise gives a service a new revision, and begins the update to it.
func revise(s *cluster.Service, next cluster.Revision, now time.Time) {
	s.Revisions++
	next.Number, next.Good, next.Created = s.Revisions, false, now
	if _, needed := compare(s.Current.Recipe, next.Recipe); needed == replace || next.Pulls == next.Number {
		next.Cohort = next.Number
	}
	if s.Current.Good {
		s.Previous = new(s.Current)
	}
	s.Current = next
	s.Rollout = cluster.Rollout{State: cluster.RolloutUpdating, Started: now, Changed: now}
	await(s, now)
}

// revert begins a rollback, which does not wait for dependencies. Nodes get only the newest values
// of secrets, so those stay.
func revert(s *cluster.Service, secrets map[string]uint64, reason string, now time.Time) {
	from := s.Current
	s.Current, s.Previous = *s.Previous, nil
	if from.Good {
		s.Previous = &from
	}
	s.Current.Secrets, s.Wait = versionsOf(s.Current, secrets), cluster.Wait{}
	s.Rollout = cluster.Rollout{State: cluster.RolloutRollingBack, Reason: reason, Started: now, Changed: now, Back: true}
}

// resume continues a halted update or rollback. Its deadlines begin anew.
func resume(r *cluster.Rollout, now time.Time) {
	r.State, r.Reason, r.Held, r.Changed = cluster.RolloutUpdating, "", false, now
	if r.Back {
		r.State = cluster.RolloutRollingBack
	}
}

// versionsOf selects the versions of a revision's secrets.
func versionsOf(revision cluster.Revision, newest map[string]uint64) map[string]uint64 {
	versions := maps.Clone(revision.Secrets)
	for name, version := range versions {
		versions[name] = cmp.Or(newest[name], version)
	}
	return versions
}

// eventOf makes an event whose message has the service as its subject.
func eventOf(s cluster.Service, severity cluster.Severity, reason, format string, arguments ...any) cluster.Event {
	return cluster.Event{Severity: severity, Tenant: s.Tenant, Reason: reason, Message: "Service " + s.Name + " " + fmt.Sprintf(format, arguments...)}
}

// announce adds an event about the service. One that quotes an instance names it, so that the quote
// is hidden from viewers.
func (p *planner) announce(quoted *member, severity cluster.Severity, reason, format string, arguments ...any) {
	event := eventOf(p.service, severity, reason, format, arguments...)
	if quoted != nil {
		event.Instance = quoted.ID
	}
	p.events = append(p.events, event)
}

// rotate begins an update if a secret has a new value. A rollback takes the value along instead,
// and an update that a user has paused stays paused.
func (p *planner) rotate() bool {
	next, before := p.service.Current, p.service.Rollout
	if next.Secrets = versionsOf(next, p.s.secrets); maps.Equal(next.Secrets, p.service.Current.Secrets) {
		return false
	}
	if before.State == cluster.RolloutRollingBack {
		p.service.Current = next
		return true
	}
	revise(&p.service, next, p.s.now)
	p.service.Rollout.Force = before.Force
	if before.Held {
		p.service.Rollout = before
	}
	p.announce(nil, cluster.Info, "ServiceUpdating", "is updating to revision %d, because a secret has a new value.", p.service.Current.Number)
	return true
}

// judge ends an update that has missed a deadline, and reports whether it did.
func (p *planner) judge() bool {
	if !p.service.Rollout.Active() || p.s.cutOff {
		return false
	}
	deadline := time.Duration(p.policy.Deadline)
	missed := func(begun time.Time) bool {
		return p.reached(latest(begun, p.service.Rollout.Changed, p.s.since).Add(deadline))
	}
	for _, m := range p.staying() {
		switch {
		case !m.onTrial() || m.outdated() || m.good() || m.Desired != cluster.WantActive:
		case m.exitedForGood():
			p.fail(m, fmt.Sprintf("%s has exited with an error: %s", m.Name, m.Reason))
			return true
		case m.excused(): // at least half of the deadline is left when it can be judged again
			if p.reached(m.Member.Trial.Add(deadline/2)) && p.edit(m) {
				m.Member.Trial = p.s.now
			}
		case missed(m.Member.Trial):
			p.fail(m, fmt.Sprintf("after %s, %s %s", p.policy.Deadline, m.Name, m.trouble()))
			return true
		}
	}
	if obstacle := p.service.Obstacle; p.s.refusal != "" && obstacle.Reason != "" && missed(obstacle.Since) {
		p.fail(nil, fmt.Sprintf("after %s, it still %s", p.policy.Deadline, p.s.refusal))
		return true
	}
	return false
}

// fail follows the service's policy for a failed update, as far as a rollback can help and discards
// no data.
func (p *planner) fail(culprit *member, reason string) {
	s := &p.service
	if s.Previous == nil || s.Rollout.Back {
		p.halt(cluster.RolloutFailed, culprit, reason)
		return
	}
	back := changesTo(*s.Previous)
	at := slices.IndexFunc(p.members, func(m *member) bool { return back(&m.Instance) == replace && m.protected() && !m.Member.Kept })
	switch _, needed := compare(s.Current.Recipe, s.Previous.Recipe); {
	case p.policy.OnFailure == cluster.PauseOnFailure:
	case needed == relabel:
		reason = "a rollback would change nothing, because revision " + fmt.Sprint(s.Previous.Number) + " has the same workload; " + reason
	case at >= 0:
		reason = fmt.Sprintf("a rollback would discard %s, so it needs --force; %s", p.members[at].data(), reason)
	case p.s.dropped() != "":
		reason = fmt.Sprintf("a rollback would detach volume %s, so it needs --force; %s", p.s.dropped(), reason)
	default:
		p.rollBack(culprit, reason)
		return
	}
	p.halt(cluster.RolloutPaused, culprit, reason)
}

func (p *planner) rollBack(culprit *member, reason string) {
	s := &p.service
	reason = fmt.Sprintf("revision %d failed; %s", s.Current.Number, reason)
	revert(s, p.s.secrets, state.Clip(reason), p.s.now)
	p.announce(culprit, cluster.Warning, "ServiceRollingBack", "is rolling back to revision %d, because %s", s.Current.Number, reason)
}

func (p *planner) halt(to cluster.RolloutState, culprit *member, reason string) {
	r := &p.service.Rollout
	r.State, r.Reason, r.Changed = to, state.Clip(reason), p.s.now
	if to == cluster.RolloutFailed {
		p.announce(culprit, cluster.Error, "ServiceFailed", "has not reached revision %d; %s", p.service.Current.Number, reason)
		return
	}
	p.announce(culprit, cluster.Warning, "ServicePaused", "has paused its update to revision %d; %s", p.service.Current.Number, reason)
}

const cutOffReason = "replaces no missing instance while more than half of the nodes are missing"

// noteObstacle records what is in the service's way.
func (p *planner) noteObstacle() {
	s, obstacle := &p.service, p.s.refusal
	if p.s.cutOff && len(p.counted()) < min(s.Spec.Count, len(s.Numbers)) {
		obstacle = cutOffReason
	}
	switch {
	case obstacle == "":
		s.Obstacle = cluster.Obstacle{}
	case s.Obstacle.Reason == "" || (obstacle == cutOffReason) != (s.Obstacle.Reason == cutOffReason):
		s.Obstacle = cluster.Obstacle{Reason: obstacle, Since: p.s.now}
		p.announce(nil, cluster.Warning, "ServiceBlocked", "%s.", obstacle)
	default:
		s.Obstacle.Reason = obstacle
	}
}

// conclude records the end of an update, or what prevents it.
func (p *planner) conclude() {
	s, counted := &p.service, p.counted()
	if p.noteObstacle(); s.Obstacle.Reason != "" || p.inFlight() > 0 {
		return
	}
	if s.Rollout.State == cluster.RolloutFailed { // its instances have become ready after all
		resume(&s.Rollout, p.s.now)
	}
	staying := p.staying()
	if len(counted) != s.Spec.Count || slices.ContainsFunc(staying, func(m *member) bool {
		return m.Revision != s.Current.Number && !m.stopped() || m.outdated() && !m.stopped()
	}) {
		return
	}
	s.Current.Good = s.Current.Good || slices.ContainsFunc(staying, (*member).good)
	if !s.Rollout.Active() || slices.ContainsFunc(p.members, func(m *member) bool { return m.leaving() && !m.away }) {
		return
	}
	s.Rollout.Changed = p.s.now
	if s.Rollout.Back {
		s.Rollout.State = cluster.RolloutRolledBack
		p.announce(nil, cluster.Info, "ServiceRolledBack", "has rolled back to revision %d.", s.Current.Number)
		return
	}
	s.Rollout.State = cluster.RolloutComplete
	p.announce(nil, cluster.Info, "ServiceUpdated", "runs revision %d.", s.Current.Number)
}
