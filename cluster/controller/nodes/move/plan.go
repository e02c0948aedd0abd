package move

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	// movesPerNode is how many moves a node sends at a time.
	movesPerNode = 2
	// maxAttempts bounds the attempts that end by a change of the resources or an interruption.
	maxAttempts = 3
	// maxRefusals bounds the chosen targets that may refuse a move before it fails.
	maxRefusals = 8
	// A finished move is kept for keepFinished, as long as it is among the newest maxFinished.
	keepFinished = 24 * time.Hour
	maxFinished  = 1000
)

type action int

const (
	rest    action = iota
	attempt        // copy the data, and commit the move
	undo           // an earlier worker left an attempt: rule its commit out
	disown         // fail without contacting the nodes
	release        // tell both nodes that the attempt is over
	install        // tell the target to install its copy
	drop           // tell the source to erase its copy
)

// plan returns the next action for a move that no worker is copying. restored says that the store
// is an unsettled backup. An attempt that it has as uncommitted may then have been committed, so
// releasing the source could run an instance twice; package collect asks the nodes.
func plan(m cluster.Move, restored bool) action {
	switch {
	case m.Phase.Ended():
		return rest
	case m.Phase == cluster.MoveCommitted && m.Installed:
		return drop
	case m.Phase == cluster.MoveCommitted:
		return install
	case m.Phase == cluster.MoveUndoing:
		return release
	case restored:
		return disown
	case m.Attempt != "":
		return undo
	}
	return attempt
}

// A queue is a set of slots. Conversions have their own, so that tenants cannot delay an operator's
// moves.
type queue struct {
	node     string
	converts bool
}

func queueOf(m cluster.Move) queue { return queue{m.From, m.Converts()} }

// admit returns the unfinished moves that get a worker: all that have begun, and the oldest others
// for which their source has a slot. It sorts moves.
func admit(moves []cluster.Move) (admitted []cluster.Move) {
	sorting.Sort(moves, func(a, b cluster.Move) int {
		return cmp.Or(cmp.Compare(min(b.Attempts, 1), min(a.Attempts, 1)), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	sending := map[queue]int{}
	for _, m := range moves {
		if m.Phase != cluster.MoveCommitted {
			sending[queueOf(m)]++
		}
		if m.Attempts > 0 || sending[queueOf(m)] <= movesPerNode {
			admitted = append(admitted, m)
		}
	}
	return admitted
}

// retries reports whether a move whose attempt was undone gets another one.
func retries(m cluster.Move) bool {
	switch {
	case m.Cancelling:
		return false
	case slices.Contains(m.Refused, m.To):
		return len(m.Refused) < maxRefusals
	}
	return (m.Cause == cluster.CauseInterrupted || m.Cause == cluster.CauseChanged) && m.Attempts-len(m.Refused) < maxAttempts
}

// expired returns the ids of the finished moves to remove, and when to ask again. The failed moves
// of an evacuation stay while it lasts, because it lists them. It sorts finished.
func expired(finished []cluster.Move, evacuated func(node string) bool, now time.Time) (ids []string, due time.Time) {
	sorting.Sort(finished, func(a, b cluster.Move) int { return b.Finished.Compare(a.Finished) })
	for k, m := range finished {
		until := m.Finished.Add(keepFinished)
		switch {
		case k < maxFinished && now.Before(until):
		case m.Evacuation && m.Phase == cluster.MoveFailed && evacuated(m.From):
			until = now.Add(time.Hour)
		default:
			ids = append(ids, m.ID)
			continue
		}
		if due.IsZero() || until.Before(due) {
			due = until
		}
	}
	return ids, due
}
