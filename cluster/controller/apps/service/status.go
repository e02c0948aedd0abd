package service

import (
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Status is what a service's instances say about it.
type Status struct {
	Ready   int
	Updated int // ready, and of the current revision
	Ended   int
	Leaving int // instances that it no longer wants, and waits for
	// Settled says that it has exactly its count of instances, each up to date, and ready or ended.
	// Instances that it has given up on a missing node, or keeps for their data, are left out.
	Settled bool
	// Settling says that a ready instance has only just started, and has no check of its own.
	Settling bool
	// Reason says what it waits for, or why its last update failed. It may quote a program.
	Reason string
	// Summary is Reason without such quotes. It may be empty.
	Summary string
	// WaitsFor are the dependencies that are not met yet.
	WaitsFor []cluster.Dependency
	// Failure is that of a dependency while it waits, or else that of an instance; nil if none.
	Failure *Failure
}

// StatusOf derives the status of a service.
func StatusOf(r store.Reader, s cluster.Service) Status {
	all := locatedRoster(r, s)
	status := all.status()
	now := time.Now()
	status.Settling = slices.ContainsFunc(all.staying(), func(m *member) bool { return now.Before(m.settlesAt()) })
	summary, detail := all.reason(status)
	status.Summary, status.Reason = summary, summary+detail
	switch w := waitingOf(r, s); {
	case s.Deleting && hasLeavingDependents(r, s):
		status.Reason = "waits until the services that depend on it are deleted"
		status.Summary = status.Reason
	case len(w.unmet) > 0 && !s.Rollout.Held:
		status.Summary, status.Reason, status.WaitsFor, status.Failure = w.summary(), w.reason(), w.unmet, w.failure
	case !s.Deleting && !s.Waits():
		for _, m := range all.staying() {
			if status.Failure = m.failure(s); status.Failure != nil {
				break
			}
		}
	}
	return status
}

// status counts the instances.
func (r *roster) status() (status Status) {
	for _, m := range r.members {
		switch {
		case m.ended():
			status.Ended++
		case m.Ready() && m.outdated():
			status.Ready++
		case m.Ready():
			status.Ready++
			status.Updated++
		}
	}
	staying, wanted := r.staying(), r.service.Spec.Count
	status.Leaving = count(r.members, r.departs)
	status.Settled = len(staying) == wanted && status.Leaving == 0 && count(staying, func(m *member) bool { return m.good() && !m.outdated() }) == wanted
	return status
}

// reason returns the two parts of Status.Reason. Only the second may quote a program.
func (r *roster) reason(status Status) (summary, detail string) {
	s := r.service
	find := func(members []*member, matches func(*member) bool) *member {
		if at := slices.IndexFunc(members, matches); at >= 0 {
			return members[at]
		}
		return nil
	}
	unready := find(r.staying(), func(m *member) bool { return !m.good() && m.onTrial() && !m.outdated() })
	if unready == nil {
		unready = find(r.members, func(m *member) bool {
			return !m.good() && !m.Member.Kept && (!m.away || !m.lostTo(&s) || s.Deleting)
		})
	}
	progress := ""
	if s.Rollout.Active() && !s.Deleting {
		progress = fmt.Sprintf("%d of %d; ", min(status.Updated+status.Ended, s.Spec.Count), s.Spec.Count)
	}
	trial := find(r.staying(), (*member).onTrial)
	pulling := find(r.staying(), func(m *member) bool { return m.Member.Pull.Open() && m.Member.Pull.Revision == s.Current.Number })
	kept := find(r.members, func(m *member) bool { return m.Member.Kept && !m.leaving() })
	switch {
	case s.Rollout.Reason != "" && !s.Deleting && (s.Rollout.State != cluster.RolloutRolledBack || status.Settled):
		return "", s.Rollout.Reason
	case s.Obstacle.Reason != "" && !s.Deleting:
		return "", s.Obstacle.Reason
	case unready != nil:
		return progress + "waits for " + unready.Name, ", which " + unready.trouble()
	case pulling != nil && pulling.Member.Pull.Image == "":
		return progress + "checks its grants before it stops " + pulling.Name, ""
	case pulling != nil:
		return progress + "pulls the new image before it stops " + pulling.Name, prefixed(": ", pulling.Member.Pull.Error)
	case trial != nil && s.Rollout.Active() && s.Revisions > 1 && *s.Policy().Stable > 0:
		return fmt.Sprintf("%swaits for %s to stay ready for %s", progress, trial.Name, s.Policy().Stable), ""
	case trial != nil && s.Rollout.Active():
		return progress + "waits for " + trial.Name + " to stay ready", ""
	case s.Rollout.Active() && status.Settled && len(r.watched()) > 0:
		return progress + "waits for its instances to stay up", ""
	case kept != nil:
		return keeps(kept), ""
	}
	return "", ""
}
