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
	next.Number, next.Good, next.Failure, next.Created = s.Revisions, false, cluster.UpdateFailure{}, now
	next.Working = nil
	if _, needed := compareRevisions(&s.Current, &next); needed == replace || next.Pulls == next.Number || next.Recreates == next.Number {
		next.Cohort = next.Number
	}
	switchTo(s, next)
	s.Rollout = cluster.Rollout{State: cluster.RolloutUpdating, Started: now, Changed: now}
	await(s, now)
}

// revert begins a rollback, which does not wait for dependencies. Nodes get only the newest values
// of secrets, so those stay.
func revert(s *cluster.Service, to cluster.Revision, secrets map[string]uint64, reason string, now time.Time) {
	to.Secrets = versionsOf(to, secrets)
	keepComposeGroups(*s, &to)
	forgetAnswers(s, &to)
	switchTo(s, to)
	s.Wait, s.Ahead = cluster.Wait{}, nil
	s.Rollout = cluster.Rollout{State: cluster.RolloutRollingBack, Reason: reason, Started: now, Changed: now, Back: true}
}

// pauseOnRequest pauses an update or rollback for a user.
func pauseOnRequest(r *cluster.Rollout, now time.Time) {
	r.State, r.Reason, r.Held, r.Changed = cluster.RolloutPaused, "paused on request", true, now
}

// resume continues a halted update or rollback. It gets new deadlines, and another try.
func resume(r *cluster.Rollout, now time.Time) {
	r.State, r.Reason, r.Held, r.Failing, r.Changed = cluster.RolloutUpdating, "", false, false, now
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
	return cluster.Event{Severity: severity, Tenant: s.Tenant, Service: s.ID, Reason: reason, Message: "Service " + s.Name + " " + fmt.Sprintf(format, arguments...)}
}

// announce adds an event about the service.
func (p *planner) announce(severity cluster.Severity, reason, format string, arguments ...any) {
	p.events = append(p.events, eventOf(p.service, severity, reason, format, arguments...))
}

// announceFailure adds an event about the current revision. Its message ends with a detail that may
// quote the program of the culprit, which may be nil.
func (p *planner) announceFailure(culprit *member, severity cluster.Severity, reason, predicate, detail string) {
	event := eventOf(p.service, severity, reason, "%s revision %d", predicate, p.service.Current.Number)
	if event.Summary, event.Message = event.Message, event.Message+detail; culprit != nil {
		event.Instance = culprit.ID
	}
	p.events = append(p.events, event)
}

// rotate begins an update if a secret has a new value. A rollback takes the value along instead,
// and an update that a user has paused stays paused.
func (p *planner) rotate() bool {
	s, before := &p.service, p.service.Rollout
	versions := versionsOf(s.Current, p.s.secrets)
	if maps.Equal(versions, s.Current.Secrets) {
		return false
	}
	if before.State == cluster.RolloutRollingBack {
		s.Current.Secrets, s.Rollout.Failing = versions, false
		return true
	}
	next := s.Current
	next.Secrets = versions
	untried := !s.Current.Good && (s.Previous == nil || !sameWorkload(s.Previous, &next)) // so the old value is not the only suspect
	revise(s, next, p.s.now)
	if s.Rollout.Force, s.Rollout.Failing = before.Force, before.Failing && untried; before.Held {
		s.Rollout = before
	}
	p.announce(cluster.Info, "ServiceUpdating", "is updating to revision %d, because a secret has a new value.", s.Current.Number)
	return true
}

// reopen resumes an update that completed only because no instance was due to run, as soon as one
// is due. The revision then has to pass the same trial as in a running service.
func (p *planner) reopen() bool {
	s := &p.service
	if s.Rollout.State != cluster.RolloutComplete || s.Current.Good || s.Revisions == 1 {
		return false
	}
	counted, started := p.counted(), func(m *member) bool { return m.outdated() && !m.stopped() }
	if len(counted) >= s.Spec.Count && !slices.ContainsFunc(counted, p.vacant) && !slices.ContainsFunc(p.staying(), started) {
		return false
	}
	resume(&s.Rollout, p.s.now)
	return true
}

// works reports whether an instance is ready by the check of the current revision.
func (p *planner) works() bool {
	return slices.ContainsFunc(p.staying(), func(m *member) bool { return !m.outdated() && m.good() && !m.Member.Rechecking })
}

// noteFailing records that an instance of the current revision has failed, or runs an unproven
// revision, while none is ready. No ready instance is then stopped for that revision, even if that
// one is removed.
func (p *planner) noteFailing() {
	r := &p.service.Rollout
	open := r.Active() || r.Halted() || slices.ContainsFunc(p.members, (*member).outdated)
	failed := func(m *member) bool { return !m.outdated() && m.cause() != "" }
	tried := func(m *member) bool {
		ran := m.State == cluster.Active || m.State == cluster.Exited || m.Restarts > 0
		return !p.service.Current.Good && !m.outdated() && m.onTrial() && ran && !m.good() && !m.Retired && !m.Member.Restarting
	}
	r.Failing = open && (r.Failing || slices.ContainsFunc(p.staying(), failed) || slices.ContainsFunc(p.members, tried)) && !p.works()
}

// judge ends an update that has missed a deadline or cannot meet it, and reports whether it did.
func (p *planner) judge() bool {
	s := &p.service
	if !s.Rollout.Active() || p.s.cutOff {
		return false
	}
	for _, m := range p.staying() {
		switch {
		case p.crashFails(m):
			p.fail(m, m.Name+" has not stayed up: "+cmp.Or(m.Reason, "it has exited, and was restarted"))
			return true
		case !m.onTrial() || m.outdated() || m.good() || m.Desired != cluster.WantActive:
		case m.ended():
			p.fail(m, m.Name+" has exited with code 0, so nothing answers its route")
			return true
		case m.exitedForGood():
			p.fail(m, fmt.Sprintf("%s has exited with an error: %s", m.Name, m.Reason))
			return true
		case m.excused(), state.UpdateAwaitsGrant(s, &m.Instance): // at least half of the deadline is left when it can be judged again
			if p.reached(m.Member.Trial.Add(time.Duration(p.policy.Deadline)/2)) && p.edit(m) {
				m.Member.Trial = p.s.now
			}
		case m.Member.Rechecking && m.cause() == OfCheck && !s.Rollout.Back && p.changeOfRollback() == recheck:
			// The program is the same, so the old check puts it back into service at no risk.
			p.rollBack(m, fmt.Sprintf("%s was ready, and fails the new check: %s", m.Name, m.Unready()))
			return true
		case p.refusesNewPort(m):
			p.rollBack(m, m.Name+" "+m.silence())
			return true
		case p.hopeless(m):
			p.fail(m, m.failure(*s).Reason)
			return true
		case m.Ready() && p.reached(latest(m.ReadySince(), m.Member.Trial, s.Rollout.Changed, p.s.since).Add(p.portPatience())):
			p.fail(m, fmt.Sprintf("after %s, %s %s", cluster.Duration(p.portPatience()), m.Name, m.trouble()))
			return true
		case p.overdue(latest(m.Member.Trial, s.Rollout.Changed)):
			p.fail(m, fmt.Sprintf("after %s, %s %s", p.policy.Deadline, m.Name, m.trouble()))
			return true
		}
	}
	if p.s.refusal != "" && s.Obstacle.Reason != "" && p.overdue(latest(s.Obstacle.Since, s.Rollout.Changed)) {
		p.fail(nil, fmt.Sprintf("after %s, it still %s", p.policy.Deadline, p.s.refusal))
		return true
	}
	return false
}

// crashPatience is how long a program may keep crashing after the rest of its project has started.
// Many crash until their database is up.
const crashPatience = 30 * time.Second

// hopeless reports whether an instance has failed in a way that warrants a rollback before the
// deadline. As in Docker, that includes a failed start or check of a Compose service.
func (p *planner) hopeless(m *member) bool {
	s := &p.service
	switch cause := m.cause(); {
	case cause == "", s.Previous == nil, s.Rollout.Back, p.failurePolicy() == cluster.PauseOnFailure, p.changeOfRollback() == relabel:
		return false
	case cause == OfCrashLoop:
		return p.reached(p.s.busy().Add(crashPatience))
	}
	// A program that is expected to end may have inherited a check that only a server passes.
	server := len(s.Spec.Routes) > 0 || m.Spec.OnExit == cluster.RestartAlways
	return IsCompose(*s) && (m.State == cluster.Failed || server && m.Why() != cluster.CauseUnreachable)
}

// failurePolicy is the policy that applies if the update fails now.
func (p *planner) failurePolicy() cluster.FailurePolicy {
	if p.service.Spec.Update.OnFailure == "" && p.mayHaveMigrated() {
		return cluster.PauseOnFailure
	}
	return p.policy.OnFailure
}

// fail ends an update by the service's policy, and saves the log of the instance that has failed.
func (p *planner) fail(culprit *member, reason string) {
	s := &p.service
	setFailure(s, cluster.UpdateFailure{Revision: s.Current.Number, Time: p.s.now})
	if culprit != nil {
		// The revision is not suspect if the instance has not started, or if the revision has
		// worked before.
		suspect := culprit.State != cluster.Pending && culprit.State != cluster.Scheduled && !s.Current.Good
		s.LastFailure.Instance, s.Rollout.Failing = culprit.Name, s.Rollout.Failing || suspect && !p.works()
		if p.s.logs && culprit.Node != "" && p.edit(culprit) {
			culprit.Member.LogUntil = p.s.now.Add(logWait)
		}
	}
	p.abandon(culprit, reason, p.failurePolicy())
}

// mayHaveMigrated reports whether the current revision has run another program on VOLUME data that
// an instance has carried over. The previous one may be unable to read that data now.
func (p *planner) mayHaveMigrated() bool {
	s := &p.service
	return (p.changeOfRollback() == replace || editsMounts(s.Current.Spec.Files, state.VolumeDigests(s.Current.Recipe), s.Previous.Recipe)) &&
		slices.ContainsFunc(p.members, func(m *member) bool { return m.carries && m.protected() && m.Revision == p.service.Current.Number })
}

// abandon follows a policy for a failed update, as far as a rollback can help and discards no data.
func (p *planner) abandon(culprit *member, reason string, policy cluster.FailurePolicy) {
	s := &p.service
	if s.Previous == nil || s.Rollout.Back {
		s.Current.Good = s.Current.Good && s.Previous == nil // then the revision that it comes from is the last good one
		p.halt(cluster.RolloutFailed, culprit, reason)
		return
	}
	back := changesTo(s.Previous)
	var discarded, losses []string
	for _, m := range p.members {
		if back(m) == replace && m.protected() && !m.Member.Kept {
			discarded = append(discarded, m.data())
		}
	}
	if len(discarded) > 0 {
		losses = append(losses, "discard "+ListSome(discarded, ", "))
	}
	if mounts := p.s.dropped(*s.Previous); mounts != "" {
		losses = append(losses, "detach "+mounts)
	}
	switch {
	case policy == cluster.PauseOnFailure:
	case p.changeOfRollback() == relabel:
		reason = "it was not rolled back, because revision " + fmt.Sprint(s.Previous.Number) + " has the same workload; " + reason
	case len(losses) > 0:
		reason = fmt.Sprintf("a rollback would %s, so it needs --force; %s", ListSome(losses, " and "), reason)
	default:
		p.rollBack(culprit, reason)
		return
	}
	p.halt(cluster.RolloutPaused, culprit, reason)
}

func (p *planner) rollBack(culprit *member, reason string) {
	s := &p.service
	if change := regrouping(*s, *s.Previous); change != "" {
		reason = "the rollback " + change + "; " + reason // first, because the reason is clipped
	}
	reason = fmt.Sprintf("revision %d failed; %s", s.Current.Number, reason)
	revert(s, *s.Previous, p.s.secrets, state.Clip(reason), p.s.now)
	p.announceFailure(culprit, cluster.Warning, "ServiceRollingBack", "is rolling back to", ", because "+reason)
}

func (p *planner) halt(to cluster.RolloutState, culprit *member, reason string) {
	r := &p.service.Rollout
	r.State, r.Reason, r.Changed = to, state.Clip(reason), p.s.now
	if to == cluster.RolloutFailed {
		p.announceFailure(culprit, cluster.Error, "ServiceFailed", "has not reached", "; "+reason)
		return
	}
	p.announceFailure(culprit, cluster.Warning, "ServicePaused", "has paused its update to", "; "+reason)
}

const cutOffReason = "replaces no missing instance while more than half of the nodes are missing"

// noteObstacle records what is in the service's way.
func (p *planner) noteObstacle() {
	s, obstacle := &p.service, p.s.refusal
	if p.s.cutOff && p.lost() > 0 && len(p.counted()) < s.Spec.Count {
		obstacle = cutOffReason
	}
	switch {
	case obstacle == "":
		s.Obstacle = cluster.Obstacle{}
	case s.Obstacle.Reason == "" || (obstacle == cutOffReason) != (s.Obstacle.Reason == cutOffReason):
		s.Obstacle = cluster.Obstacle{Reason: obstacle, Since: p.s.now}
		p.announce(cluster.Warning, "ServiceBlocked", "%s.", obstacle)
	default:
		s.Obstacle.Reason = obstacle
	}
}

// conclude records the end of an update.
func (p *planner) conclude() {
	s := &p.service
	if p.diedYoung() {
		s.Current.Good = false
		return
	}
	if s.Waits() || s.Obstacle.Reason != "" || p.inFlight() > 0 || p.watching() {
		return
	}
	staying := p.staying()
	behind := slices.ContainsFunc(staying, func(m *member) bool { return (m.outdated() || m.Revision != s.Current.Number) && !m.stopped() })
	if s.Rollout.State == cluster.RolloutFailed && (!behind || p.recovered()) {
		resume(&s.Rollout, p.s.now)
		return
	}
	if behind || len(p.counted()) != s.Spec.Count {
		return
	}
	if !s.Current.Good && slices.ContainsFunc(staying, func(m *member) bool { return m.good() && !m.onTrial() }) {
		p.noteRunning()
		markGood(s)
	}
	if !s.Rollout.Active() || slices.ContainsFunc(p.members, p.departs) {
		return
	}
	s.Rollout.Changed = p.s.now
	if s.Rollout.Back {
		s.Rollout.State = cluster.RolloutRolledBack
		p.announce(cluster.Info, "ServiceRolledBack", "has rolled back to revision %d.", s.Current.Number)
		return
	}
	s.Rollout.State = cluster.RolloutComplete
	setFailure(s, cluster.UpdateFailure{})
	p.announce(cluster.Info, "ServiceUpdated", "runs revision %d.", s.Current.Number)
}

// recovered reports whether a failed rollout may go on by itself: at once if an instance has become
// ready after all, and after a pause if no instance was to blame.
func (p *planner) recovered() bool {
	r, updated := p.service.Rollout, slices.DeleteFunc(p.staying(), (*member).outdated)
	if r.Failing || slices.ContainsFunc(updated, (*member).onTrial) {
		return false
	}
	return slices.ContainsFunc(updated, func(m *member) bool { return m.good() && m.ReadySince().After(r.Changed) }) || p.overdue(r.Changed)
}
