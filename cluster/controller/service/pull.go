package service

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// mustPull reports whether an instance cannot start unless its registry answers.
func (m *member) mustPull() bool {
	unstarted := slices.Contains([]cluster.State{cluster.Pending, cluster.Scheduled, cluster.Starting, cluster.Failed}, m.State)
	return m.Spec.Pull == cluster.PullAlways && m.Desired == cluster.WantActive && unstarted && !m.protected()
}

// pullFailed reports whether such a pull has failed, even if its node will retry it.
func (m *member) pullFailed() bool {
	return m.mustPull() && strings.Contains(m.Reason, "image "+m.Spec.Image+": pull: ")
}

// abandonPull gives up a requested pull at its first failure, and reports whether it did. The
// previous instance may be gone already, so its successor is replaced by one that uses the node's
// image. If only the pull was new, that is a rollback, whatever the policy: the workload is the
// same, so no older version meets migrated data.
func (p *planner) abandonPull() bool {
	s, staying := &p.service, p.staying()
	at := slices.IndexFunc(staying, (*member).pullFailed)
	if at < 0 {
		return false
	}
	culprit := staying[at]
	reason := "its image could not be pulled, so it falls back to the node's copy; repeat --pull when the registry and its login work: " + culprit.Reason
	for _, m := range staying {
		if m.mustPull() && p.edit(m) {
			p.retire(m)
		}
	}
	if s.Current.Good || s.Current.Pulls == 0 {
		return true
	}
	s.Current.Pulls = 0
	if s.Previous == nil || s.Rollout.Held {
		p.halt(cluster.RolloutPaused, culprit, reason)
	} else if _, needed := compare(s.Current.Recipe, s.Previous.Recipe); needed == relabel {
		p.rollBack(culprit, reason)
	} else {
		p.fail(culprit, reason)
	}
	return true
}
