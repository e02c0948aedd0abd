package cluster

import (
	"errors"
	"strings"
)

// Cause classifies a message for programs, so that no decision depends on its wording. Empty means
// unclassified. Later versions may add values.
type Cause string

// Causes of an instance's state. While it is [Starting], the first three mean that its node
// retries.
const (
	CausePull        Cause = "pull"        // its image could not be pulled
	CauseLogin       Cause = "login"       // the registry denied the pull; a registry login may help
	CauseStart       Cause = "start"       // its start failed in another way
	CauseUnreachable Cause = "unreachable" // it is active, and does not answer on the network
)

// Causes of a [Stay], and of a refused change of a service.
const (
	CauseLocalData   Cause = "local-data"   // a root disk or VOLUME data would be discarded
	CauseHiddenData  Cause = "hidden-data"  // a new mount could hide VOLUME data
	CauseLocalVolume Cause = "local-volume" // a volume is stored on the node
	CauseNoNode      Cause = "no-node"      // no other node is suitable
	CauseReplacement Cause = "replacement"  // the replacement has failed
	CauseUnmovable   Cause = "unmovable"    // its move was refused, has failed, or is held up by its service
	CauseMoving      Cause = "moving"       // a move takes it; Node.Staying omits it

	CauseVolume        Cause = "volume"         // a path would no longer show a named volume's data
	CauseOwnVolume     Cause = "own-volume"     // the same, of a volume that each instance has for itself
	CauseClaimedVolume Cause = "claimed-volume" // another service uses the volume
	CauseLeftVolume    Cause = "left-volume"    // a deleted service of another project has left the volume
)

// CauseGrant is the cause of a start that waits for a granted directory or device, and of a [Stay]
// because no other node has the instance's grants.
const CauseGrant Cause = "grant"

// CauseImage is the cause of a start that waits for the image that was deployed, and of the concern
// that an instance runs another one.
const CauseImage Cause = "image"

// CauseChanged is the cause of a conflict with a precondition: the resource has changed since the
// caller read it.
const CauseChanged Cause = "changed"

// CauseNoTenant is the cause of a refused request that must name a tenant.
const CauseNoTenant Cause = "no-tenant"

// Causes of a failed copy of files into an instance.
const (
	CauseInTheWay Cause = "in-the-way" // a file is in the place of a directory, or the reverse
	CauseReadOnly Cause = "read-only"  // the destination's file system is read-only
)

// Causes of a failure with a repository.
const (
	CauseDamage   Cause = "damage"   // stored data is missing or corrupt
	CausePassword Cause = "password" // the password does not open an existing repository
)

// OfPull reports whether a pull has failed.
func (c Cause) OfPull() bool { return c == CausePull || c == CauseLogin }

// Diagnosis is the machine-readable part of an error.
type Diagnosis struct {
	Cause   Cause  `json:"cause"`
	Volume  string `json:"volume,omitempty" doc:"name of the volume concerned"`
	Service string `json:"service,omitempty" doc:"name of the other service concerned"`
	// Only a running container can tell whether a new mount covers files.
	Paths []string `json:"paths,omitempty" doc:"the refusal applies only if one of these paths exists in an instance of the service; see absent_paths"`
}

type diagnosed struct {
	error
	diagnosis Diagnosis
}

func (d diagnosed) Unwrap() error { return d.error }

// Diagnose attaches a diagnosis to an error, unless that is nil or has one.
func Diagnose(err error, d Diagnosis) error {
	if err == nil || d.Cause == "" || CauseOf(err) != "" {
		return err
	}
	return diagnosed{err, d}
}

// WithCause is [Diagnose] with only a cause.
func WithCause(err error, cause Cause) error { return Diagnose(err, Diagnosis{Cause: cause}) }

// DiagnosisOf returns the diagnosis of an error; it is zero if there is none.
func DiagnosisOf(err error) Diagnosis {
	d, _ := errors.AsType[diagnosed](err)
	return d.diagnosis
}

// CauseOf returns the cause of an error, if it has one.
func CauseOf(err error) Cause { return DiagnosisOf(err).Cause }

// Why returns the cause of the instance's state, or of its failed network check.
func (i Instance) Why() Cause {
	if i.State == Active && i.Probe.Fails() {
		return i.Probe.Cause
	}
	return i.Cause
}

// Why returns the cause of the stay.
func (s Stay) Why() Cause { return s.Cause }

// ReleasedCause classifies a reason that release 0.3 or earlier has stored, because those have no
// causes. Only a launcher calls it, when it loads such a record, and then reports the cause. The
// texts are those of the old releases, and do not follow today's messages.
func ReleasedCause(reason string) Cause {
	switch pull := strings.Contains(reason, "image ") && strings.Contains(reason, ": pull: "); {
	case reason == "":
	case pull && strings.Contains(reason, "`ciao create login "):
		return CauseLogin
	case pull:
		return CausePull
	case strings.HasPrefix(reason, "retrying; last attempt: "):
		return CauseStart
	case reason == "it does not answer on the network":
		return CauseUnreachable
	case strings.Contains(reason, "`ciao evacuate --discard-data`"):
		return CauseLocalData
	}
	return ""
}
