package subject

import (
	"iter"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/store"
)

// startPatience is how long after a move a capture waits for the instance to start on the target.
const startPatience = time.Minute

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

// CheckArrived returns ErrConflict while the target of a move has yet to install the data of a
// capture, or is about to start its instance, which takes that data over.
func CheckArrived(r store.Reader, capture task.Capture) error {
	for id, m := range movesOf(r, capture) {
		i, _ := state.PeekInstance(r, id)
		v := state.Volumes.Peek(r, id)
		recent := m.Phase == cluster.MoveCommitted || m.Phase == cluster.MoveDone && time.Since(m.Finished) < startPatience
		starts := i.Resuming || i.State == cluster.Scheduled || i.State == cluster.Starting
		if i.Arriving != "" || v != nil && v.Arriving != "" || recent && starts {
			return state.Conflictf("its data is moving to another node")
		}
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

// CheckNotMoved returns a check for a capture on a node. It fails once the data has moved, or a VM
// with one of the volumes has moved or failed over, because only the VM's own node can pause it for
// a consistent copy.
func CheckNotMoved(capture task.Capture, node string) func(store.Reader) error {
	return func(r store.Reader) error {
		for id, m := range movesOf(r, capture) {
			i, _ := state.PeekInstance(r, id)
			v := state.Volumes.Peek(r, id)
			if m.From == node && (i.Node == m.To || v != nil && v.Node == m.To) {
				return state.Conflictf("its data has moved to another node meanwhile; try again")
			}
		}
		for _, part := range capture.Volumes {
			v, _ := state.Volumes.Get(r, part.Volume)
			i, _ := state.PeekInstance(r, v.Instance)
			if i.Spec.Restart == cluster.RestartAnyNode && i.Node != node && v.Restoring == "" && (i.Displaced || state.Runs(i)) {
				return state.Conflictf("instance %s has moved to another node meanwhile; try again", i.Name)
			}
		}
		return nil
	}
}
