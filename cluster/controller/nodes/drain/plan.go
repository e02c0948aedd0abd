// Package drain is the control loop for planned maintenance that replaces instances with
// `drain: start-first` while their evacuated node still works. Package failover handles dead nodes.
// A copy of the instance starts elsewhere, and once that is active the original is stopped and
// deleted. Each step is one transaction over both rows, so after a crash one of the two is there,
// and the rows say which:
//
//	original.Replacement = new, new.Replaces = original   the original counts until the new one is active
//	original.Retired, new.Replaces = ""                   the new one has the external IPs and named ports
//
// If the original stays after all, the replacement is deleted. If no replacement can be admitted,
// the original stops first and moves itself. That includes every instance with a volume, so a
// replacement never costs a volume's data. Instances of services are left to their service.
package drain

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// step is what an instance needs next.
type step int

const (
	wait    step = iota
	replace      // admit a replacement, or else stop it first
	retire       // let its replacement take over
	dismiss      // delete it: a retired original that has stopped, or a replacement that is not needed
)

// situation is all that the next step of an instance depends on.
type situation struct {
	member
	replacement *cluster.Instance // that is to take over from it
	original    *member           // that it replaces, if that still exists
	stays       bool              // no other node suits it
}

// member is an original or a replacement.
type member struct {
	cluster.Instance
	node       cluster.Node // zero if it has none
	hasVolumes bool
}

// plan says what an instance needs next. It is pure.
func plan(s situation) step {
	switch {
	case s.Desired == cluster.WantDeleted:
		return wait
	case s.Replaces != "" && !needed(s.original, s.Instance):
		return dismiss
	case s.Retired && s.Desired == cluster.WantStopped && state.Ended(s.State):
		return dismiss
	case !state.StartsFirst(s.Instance):
		return wait
	}
	leaving := s.State == cluster.Active && state.Leaving(s.node)
	lost := s.State == cluster.Pending && s.Node == ""
	switch {
	case s.replacement == nil && leaving && !s.stays:
		return replace
	case s.replacement != nil && s.replacement.State == cluster.Active && !s.hasVolumes && (leaving && !s.awaitsReadiness() || lost):
		return retire
	}
	return wait
}

// awaitsReadiness reports whether a ready original would make way for one that is not.
func (s situation) awaitsReadiness() bool { return s.Ready() && s.replacement.Unready() != "" }

// needed reports whether an original still needs this replacement.
func needed(original *member, replacement cluster.Instance) bool {
	switch {
	case original == nil, original.Replacement != replacement.ID:
		return false
	case original.Desired != cluster.WantActive, state.Ended(original.State):
		return false
	case original.hasVolumes: // attached meanwhile
		return false
	case original.node.WithData && state.DataOutsideVolumes(original.Instance) != "": // a move takes it
		return false
	case original.Node == "":
		// its node was lost, so it moves itself, unless the replacement is active already
		return replacement.State == cluster.Active
	}
	return original.node.Evacuated
}
