package reconciler

import (
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move/follow"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// A restored store may have missed that a lost node's volume was restored on another node. Unlike a
// move, that leaves no token. But the store follows the volume's instance, which could not have run
// there without it. If the volume stayed recorded on the lost node, a second recovery would replace
// the live data with a backup, and settling would delete it as a stray.

// followRecovered records those of a node's volumes there that one of its instances has run with.
func (r *Reconciler) followRecovered(node string, inventory payload.Inventory) {
	if !r.restored || r.relocated {
		return
	}
	for _, id := range inventory.Volumes {
		if v := state.Volumes.Peek(r.store.Latest(), id); v == nil || !superseded(*v, node) || inventory.Tokens[id] > v.Token {
			continue
		}
		r.edits = append(r.edits, edit{cost: 3, apply: func(tx store.Tx) (func(), error) {
			v, err := state.Volumes.Get(tx, id)
			if err != nil || !wasRecovered(tx, v, node) {
				return nil, nil
			}
			event := follow.Event(v.Tenant, "Volume "+state.VolumeName(v), node)
			return nil, errors.Join(follow.Volume(tx, v, node, 0), state.PutEvent(tx, event))
		}})
	}
}

func wasRecovered(view store.Reader, v cluster.Volume, node string) bool {
	if v.Shared() || !superseded(v, node) || v.Restoring != "" || inTransit(view, v.ID, node) {
		return false
	}
	found := false
	for _, id := range v.Users() {
		i, _ := state.PeekInstance(view, id)
		if i.Node != node && i.State == cluster.Active {
			return false
		}
		found = found || i.Node == node && i.Bound && (i.State == cluster.Active || i.State == cluster.Exited)
	}
	return found
}

// lookForRecovered asks for the volumes of a node on which a restored store has found an instance.
func (r *Reconciler) lookForRecovered(before, i cluster.Instance) {
	if r.restored && i.Bound && i.Node != "" && i.Node != before.Node {
		r.inspectAgain(i.Node)
	}
}
