package subject

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// movesOf yields the stored moves of a capture's instance, volumes and their users, each with the
// id of that row.
func movesOf(r store.Reader, capture task.Capture) iter.Seq2[string, cluster.Move] {
	return func(yield func(string, cluster.Move) bool) {
		if state.Moves.Len(r) == 0 {
			return
		}
		ids := []string{capture.Instance}
		for _, part := range capture.Volumes {
			if v := state.Volumes.Peek(r, part.Volume); v != nil {
				ids = append(append(ids, v.ID), v.Users()...)
			}
		}
		for _, id := range ids {
			if id == "" {
				continue
			}
			for m := range state.Moves.By(r, state.ByOriginal, id) {
				if !yield(id, m) {
					return
				}
			}
		}
	}
}

// Delay returns ErrConflict while the capture must wait for an activity of its instance, its
// volumes or their users.
func (l Live) Delay(r store.Reader) error {
	var first *state.Conflict
	users := []string{l.Capture.Instance}
	for _, v := range l.Subject.Volumes {
		if slices.ContainsFunc(l.Capture.Volumes, func(p cluster.Part) bool { return p.Volume == v.ID }) {
			first, users = cmp.Or(first, state.VolumeActivities(r, v).Delay(state.OpCapture)), append(users, v.Users()...)
		}
	}
	for _, id := range users {
		i, _ := state.PeekInstance(r, id)
		first = cmp.Or(first, state.InstanceActivities(r, i).Delay(state.OpCapture))
	}
	if first != nil {
		return state.Conflictf("its data is moving to another node or storage")
	}
	return nil
}

// Disturbed reports whether a move may have caused the failure of a capture on a node, which was
// planned at the given time. Such a capture is repeated where the data is afterwards.
func Disturbed(r store.Reader, capture task.Capture, node string, planned time.Time) bool {
	for _, m := range movesOf(r, capture) {
		switch {
		case m.From != node, m.Phase == cluster.MovePending, m.Phase == cluster.MoveCopying:
		case !m.Phase.Ended(), m.Finished.After(planned):
			return true
		}
	}
	return false
}

// CheckNotMoved returns a check for a capture on a node. It fails once the data has moved, or a
// user of one of the volumes has moved or failed over, because only its own node can pause it for a
// consistent copy.
func CheckNotMoved(capture task.Capture, node string) func(store.Reader) error {
	return func(r store.Reader) error {
		for id, m := range movesOf(r, capture) {
			i, _ := state.PeekInstance(r, id)
			v := state.Volumes.Peek(r, id)
			if m.From == node && !m.Converts() && (i.Node == m.To || v != nil && v.Node == m.To) {
				return state.Conflictf("its data has moved to another node meanwhile; try again")
			}
		}
		for _, part := range capture.Volumes {
			v, _ := state.Volumes.Get(r, part.Volume)
			if v.Converted > 0 && v.Shared() != (part.Storage == cluster.StorageCeph) {
				return state.Conflictf("volume %s has moved to another storage meanwhile; try again", state.VolumeName(v))
			}
			i, running := state.RunningUser(r, v, "")
			if !running {
				i, _ = state.PeekInstance(r, v.Instance)
			}
			if (i.Spec.Restart == cluster.RestartAnyNode || v.CephFiles()) && i.Node != node && v.Restoring == "" && (i.Displaced || state.Runs(i)) {
				return state.Conflictf("instance %s has moved to another node meanwhile; try again", i.Name)
			}
		}
		return nil
	}
}
