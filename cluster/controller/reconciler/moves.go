package reconciler

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// This file has the reconciler's part in moves, which package move carries out.

// arriving is for an instance whose new node has yet to install its data. It gets no command, but
// becomes missing with that node.
func (d decider) arriving() decision {
	if state.Ended(d.i.State) {
		return decision{}
	}
	return d.bound(decision{})
}

// active resumes an instance that has moved live, and reports when a departing one is drained.
func (d decider) active() decision {
	switch until := d.drainedAt(); {
	case d.i.Resuming:
		return d.start()
	case !d.i.Departing || d.i.Drained || d.i.Service == "":
		return decision{}
	case d.now.Before(until):
		return decision{wake: until}
	}
	return decision{action: drained}
}

// awaitsMove reports whether a move has yet to install a volume, the volume that it will be a copy
// of, or its instance.
func awaitsMove(r store.Reader, v cluster.Volume) bool {
	if state.Moves.Len(r) == 0 {
		return false
	}
	source, _ := state.PeekVolume(r, v.Tenant, v.Source)
	user, _ := state.PeekInstance(r, v.Instance)
	return v.Arriving != "" || !v.Made && source.Arriving != "" || v.State.Changing() && user.Arriving != ""
}

// volumesArriving reports whether an instance has a volume that a move has yet to install. It may
// have been placed after the commit.
func volumesArriving(r store.Reader, instance string) bool {
	if state.Moves.Len(r) > 0 {
		for v := range state.Volumes.By(r, state.ByInstance, instance) {
			if awaitsMove(r, v) {
				return true
			}
		}
	}
	return false
}

// lateReports is how long after a move a report of its source may predate the erasure of its copy.
const lateReports = 10 * time.Second

// inTransit reports whether a move accounts for a node's copy of an instance or a volume.
func inTransit(r store.Reader, id, node string) bool {
	if state.Moves.Len(r) == 0 {
		return false
	}
	for m := range state.Moves.By(r, state.ByOriginal, id) {
		switch {
		case !m.Phase.Ended() && m.Attempt != "" && (node == m.From || node == m.To):
			return true
		case m.Phase == cluster.MoveDone && node == m.From && time.Since(m.Finished).Abs() < lateReports:
			return true
		}
	}
	return false
}
