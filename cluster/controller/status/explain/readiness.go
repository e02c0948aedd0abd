package explain

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Update is an unfinished update of a service that one of its instances blocks.
type Update struct {
	State      cluster.RolloutState
	Deadline   time.Time // zero if the update has stopped
	RollbackTo uint64    // the revision that follows a missed deadline; zero: the update stops
}

// UpdateOf returns the update that waits for an instance of the service, or nil. Only a reversible
// update is rolled back.
func UpdateOf(s cluster.Service, i cluster.Instance, reversible bool) *Update {
	if i.Ready() || i.Desired != cluster.WantActive || i.Revision != s.Current.Number || i.Member.Trial.IsZero() {
		return nil
	}
	u, policy := &Update{State: s.Rollout.State}, s.Policy()
	switch u.State {
	case cluster.RolloutPaused, cluster.RolloutFailed:
		return u
	case cluster.RolloutUpdating:
		if policy.OnFailure == cluster.RollBackOnFailure && reversible {
			u.RollbackTo = s.Previous.Number
		}
	case cluster.RolloutRollingBack:
	default:
		return nil
	}
	if state.UpdateAwaitsGrant(&s, &i) {
		return nil // it has no deadline to explain
	}
	begun := s.Rollout.Changed
	if i.Member.Trial.After(begun) {
		begun = i.Member.Trial
	}
	u.Deadline = begun.Add(time.Duration(policy.Deadline))
	return u
}
