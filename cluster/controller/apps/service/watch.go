package service

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/volumename"
)

// This file watches the instances of an update that has no stable period (ADR 145). The watch holds
// up only the end of the update. An instance that dies meanwhile goes back on trial.

const (
	// defaultWatch is how long each instance must have run before the update is complete.
	defaultWatch = 5 * time.Second
	// A positive stable period below shortestWatched turns the watch off. Zero cannot, because it
	// is what a Compose file without update_config gets.
	shortestWatched = cluster.Duration(time.Second)
)

// watched returns the instances that must stay up until the end of the service's update. A manifest
// has a stable period instead, unless its author has chosen to do without.
func (r *roster) watched() []*member {
	s := &r.service
	if !IsCompose(*s) || s.Revisions == 1 || s.Current.Good && !s.Rollout.Active() && !s.Rollout.Halted() {
		return nil
	}
	if stable := *s.Policy().Stable; stable > 0 && stable < shortestWatched || !s.Rollout.Back && !r.runsUntried() {
		return nil
	}
	return slices.DeleteFunc(r.staying(), func(m *member) bool {
		return m.Spec.Health.Explicit() || m.outdated() || m.Desired != cluster.WantActive || m.ended()
	})
}

// runsUntried reports whether the current revision starts its program in a way that no good
// revision has. A plain restart does not, unless the program may come from a mounted folder.
func (r *roster) runsUntried() bool {
	s := &r.service
	if s.Current.Good || s.Previous == nil {
		return !s.Current.Good
	}
	_, needed := compareRevisions(s.Previous, &s.Current)
	ofFolder := func(v cluster.VolumeSpec) bool { return volumename.IsOfFolder(s.Spec.Project, v.Volume) }
	reloads := s.Current.Restarts > s.Previous.Restarts && (len(s.Current.Spec.HostMounts) > 0 || slices.ContainsFunc(s.Current.Spec.Volumes, ofFolder))
	return needed >= restart || reloads || !maps.Equal(s.Previous.Secrets, s.Current.Secrets)
}

// runningSince is when the program of an active instance last started.
func (m *member) runningSince() time.Time { return latest(m.Changed, m.Crashed.Last) }

// hasRun reports whether an instance is active, and the watch has passed since a time.
func (p *planner) hasRun(m *member, since time.Time) bool {
	return m.State == cluster.Active && p.reached(since.Add(cmp.Or(p.s.watch, defaultWatch)))
}

// died reports whether a watched instance has gone down during the update, and has not recovered.
func (p *planner) died(m *member) bool {
	started := p.service.Rollout.Started
	switch {
	case m.excused():
		return false
	case m.State == cluster.Exited, m.State == cluster.Failed:
		return m.Changed.After(started)
	}
	return m.Crashes() > 0 && m.Crashed.Last.After(started) && !p.hasRun(m, m.runningSince())
}

// noteDeaths marks the watched instances that have died, and puts them on trial again. One that
// starts anew, as after an evacuation, also gets a trial, and thus a deadline.
func (p *planner) noteDeaths() {
	for _, m := range p.watched() {
		restarts := m.State == cluster.Pending || m.State == cluster.Scheduled
		if m.died = p.died(m); (m.died || restarts) && !m.onTrial() && p.edit(m) {
			m.Member.Trial = p.s.now
		}
	}
}

// crashFails reports whether a crash of a watched instance fails the update now. If other services
// of the project have started with this one, it may be waiting for them, and gets crashPatience.
func (p *planner) crashFails(m *member) bool {
	r := p.service.Rollout
	if !m.died || m.Crashes() == 0 || !m.Crashed.Last.After(r.Changed) {
		return false
	}
	busy := p.s.busy()
	return busy.Before(r.Started.Add(-defaultWatch)) || p.reached(busy.Add(crashPatience))
}

// watching reports whether the watch goes on. A new leader begins it anew, and it outlasts the
// absence of a node, because a crash may not have been reported yet.
func (p *planner) watching() bool {
	return slices.ContainsFunc(p.watched(), func(m *member) bool {
		return m.died || !state.Ended(m.State) && (m.away || !p.hasRun(m, latest(m.runningSince(), p.s.since)))
	})
}

// infancy is the time after an update in which the failure of all instances is blamed on it.
const infancy = time.Minute

// diedYoung reports whether all instances that a complete update has created went down right after
// it, and have not recovered. Their revision is then no target for a rollback.
func (p *planner) diedYoung() bool {
	s, end := &p.service, p.service.Rollout.Changed.Add(infancy)
	// A restart has taken the place of a revision that may have worked for a long time.
	fresh := s.Current.Cohort == s.Current.Number && max(s.Current.Restarts, s.Current.Recreates) < s.Current.Number
	if s.Rollout.State != cluster.RolloutComplete || s.Previous == nil || !fresh {
		return false
	}
	staying := p.staying()
	return len(staying) > 0 && !slices.ContainsFunc(staying, func(m *member) bool {
		if m.cause() == OfExit {
			return m.Changed.After(end)
		}
		looping := m.Restarts > 1 && m.Forgiven == 0 && m.Crashed.Bouts == 1 && m.Crashed.First.Before(end)
		return !looping || m.State == cluster.Active && p.reached(m.runningSince().Add(infancy))
	})
}
