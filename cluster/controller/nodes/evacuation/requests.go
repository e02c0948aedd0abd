package evacuation

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Request makes a node's evacuation move its data, and ends the backoff of failed moves. The caller
// stores the node.
func Request(n *cluster.Node, options cluster.MoveOptions) {
	n.WithData, n.DiscardData, n.MoveOptions, n.Requested = true, false, options, time.Now().UTC()
}

// End undoes [Request], and cancels the evacuation's uncommitted moves. The caller stores the node.
func End(tx store.Tx, n *cluster.Node) (err error) {
	n.WithData, n.MoveOptions, n.Requested, n.NotLive = false, cluster.MoveOptions{}, time.Time{}, nil
	for _, m := range slices.Collect(state.UnfinishedMoves(tx)) {
		if m.From == n.ID {
			err = errors.Join(err, withdraw(tx, m.ID))
		}
	}
	return err
}

// withdraw cancels a move of an evacuation, unless it is too late. It does not count as a failure.
func withdraw(tx store.Tx, id string) error {
	m, err := state.Moves.Get(tx, id)
	if err != nil || !ours(m) {
		return nil // it may be gone with its tenant
	}
	if m, err = move.Cancel(tx, id); err != nil {
		return err
	}
	m.Withdrawn = true
	return state.Moves.Put(tx, m)
}

// Status is how far an evacuation with data has come.
type Status struct {
	Instances map[string]bool // ids of those that leave by a move, or stay for lack of one
	Staying   []cluster.Stay
	Remaining cluster.Remaining
}

// StatusOf derives the status of a node that has WithData. The node need not be stored yet.
func StatusOf(r store.Reader, overcommit cluster.Overcommit, n cluster.Node) Status {
	s := observer{r, overcommit, n}.situation()
	d := plan(s)
	status := Status{Instances: map[string]bool{}, Staying: d.staying, Remaining: d.remaining}
	for _, c := range s.items {
		for _, member := range c.members {
			status.Instances[member.Instance] = c.stage == instances
		}
	}
	return status
}
