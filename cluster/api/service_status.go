package api

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Status describes the service's progress in one line, such as "updating to revision 5, 3/3 ready:
// 1 of 3; waits for web-4".
func (s Service) Status() string {
	text := string(s.State)
	if s.State == ServiceUpdating || s.State == ServiceRollingBack {
		text += fmt.Sprintf(" to revision %d", s.Revision)
	}
	text += fmt.Sprintf(", %d/%d ready", s.Ready, s.Count)
	if s.Reason != "" {
		text += ": " + s.Reason
	}
	return text
}

// Changing reports whether an update or a rollback has begun and is not complete.
func (s Service) Changing() bool {
	return s.State == ServiceUpdating || s.State == ServiceRollingBack || s.State == ServicePaused || s.State == ServiceFailed ||
		s.State == ServiceWaiting && s.Rollout == cluster.RolloutUpdating
}

// Blocked reports whether the service waits for a dependency that has failed. Failure describes it.
func (s Service) Blocked() bool { return s.State == ServiceWaiting && s.Failure != nil }
