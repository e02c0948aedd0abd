package attention

import (
	"iter"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Source returns a warning if a project's last deployment failed or was interrupted. It returns nil
// if the deployment was interrupted after its last change, while it waited for the services, or if
// it failed and a user has since rolled back one of them.
func Source(s cluster.Source, services iter.Seq[cluster.Service], now time.Time) *cluster.Concern {
	next := step("Deploy it again, or forget its stored files", "show", "project", s.Name)
	switch {
	case s.State == cluster.SourceFailed && !rolledBack(s, services):
		reason, _, _ := strings.Cut(s.Reason, "\n")
		return concern(cluster.Warning, cluster.CauseFailed, "its last deployment has failed", reason, s.Changed, next)
	case s.State != cluster.SourceStarting && s.StateAt(now) == cluster.SourceInterrupted:
		return concern(cluster.Warning, cluster.CauseIncomplete, "its last deployment was interrupted, so changes may be missing", "", s.Changed, next)
	}
	return nil
}

// rolledBack reports whether any service of the project was manually rolled back after s.Changed.
func rolledBack(s cluster.Source, services iter.Seq[cluster.Service]) bool {
	for service := range services {
		if r := service.Rollout; service.Spec.Project == s.Name && r.Back && !isAutomatic(r) && r.Started.After(s.Changed) {
			return true
		}
	}
	return false
}
