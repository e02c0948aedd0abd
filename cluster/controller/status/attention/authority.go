package attention

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Before its expiry, a CA causes a warning and then an error.
const (
	authorityWarning = 365 * 24 * time.Hour
	authorityError   = 30 * 24 * time.Hour
)

// AuthorityFacts describe the cluster's CA.
type AuthorityFacts struct {
	Expires               time.Time // of the oldest CA in use; zero if unknown
	Rotating, Compromised bool
	PredatesTheft         bool      // the store is a backup from before a compromised CA was replaced
	Since                 time.Time // of the rotation's step
	Obstacles             []cluster.RotationObstacle
}

// Authority reports an unfinished rotation, or a CA that expires soon.
func Authority(f AuthorityFacts, now time.Time) *cluster.Concern {
	next := cluster.NextStep{Advice: "Continue it as root on a controller", Command: "ciao rotate ca", Kind: "node"}
	var detail string
	if len(f.Obstacles) > 0 {
		detail = "node " + f.Obstacles[0].Name + ": " + f.Obstacles[0].Reason
	}
	severity, left := cluster.Warning, f.Expires.Sub(now)
	if left < authorityError {
		severity = cluster.Error
	}
	switch {
	case f.Compromised:
		return concern(cluster.Error, cluster.CauseRotation, "the replacement of the compromised CA is unfinished, so stolen credentials still work", detail, f.Since, next)
	case f.PredatesTheft:
		next.Advice, next.Command = "End them again, as root on a controller", "ciao rotate ca --compromised"
		return concern(cluster.Error, cluster.CauseExposed, "the restored store has the passwords, API keys and tokens from before a theft", "", time.Time{}, next)
	case !f.Expires.IsZero() && left < authorityWarning:
		next.Advice = "Replace it as root on a controller; the cluster cannot be managed after that day"
		return concern(severity, cluster.CauseCAExpiry, "the cluster's CA expires on "+f.Expires.UTC().Format(time.DateOnly), detail, time.Time{}, next)
	case f.Rotating:
		return concern(cluster.Warning, cluster.CauseRotation, "the replacement of the CA is unfinished, and the old one is still trusted", detail, f.Since, next)
	}
	return nil
}

// ExposedRepository is the concern of a cluster repository whose password a thief has.
func ExposedRepository(r cluster.Repository) *cluster.Concern {
	next := step("Create a cluster repository with a new address, password and credentials, back up to it, and then delete this one", "show", "repository", r.Name)
	return concern(cluster.Error, cluster.CauseExposed, "the thief of the former CA can read it, so it gets no further backups of the store", "", time.Time{}, next)
}
