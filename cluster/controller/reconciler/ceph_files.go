package reconciler

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp"
)

// A store that was restored from a backup may have older tokens than the images in Ceph, and nodes
// refuse those. adoptTokens repairs that for mounted file systems, and renewTokens for the others.

// adoptTokens records the tokens with which a node has mounted the file systems of its instances. A
// new token would not do, because the running users keep theirs.
func (r *Reconciler) adoptTokens(node string, tokens map[string]uint64) {
	for id, token := range tokens {
		if v := state.Volumes.Peek(r.store.Latest(), id); v == nil || !v.CephFiles() || token <= v.Token {
			continue
		}
		r.editVolume(id, func(tx store.Tx, v *cluster.Volume) (bool, error) {
			v.Token = max(v.Token, token)
			return state.UsersNode(tx, *v, "") == node, nil
		})
	}
}

// renewTokens raises the tokens of a failed instance's file systems that nobody has mounted.
func renewTokens(tx store.Tx, instance string) (err error) {
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, instance)) {
		if _, mounted := state.RunningUser(tx, v, instance); v.CephFiles() && !mounted {
			v.Token = state.NextToken(v)
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
	}
	return err
}

// separation describes an instance whose sharers have started on another node: while it was stopped
// on a missing one, or after the backup of a restored store.
type separation struct {
	reason string // empty if they have not
	pinned bool   // it has data on its node, so it cannot follow them
}

func separationOf(view store.Reader, i cluster.Instance) (s separation) {
	if s.reason = state.MountedElsewhere(view, i); s.reason != "" {
		s.pinned = state.DataOutsideVolumes(i) != "" || state.BoundVolume(view, i.ID) != "" || state.Restored(view)
	}
	return s
}

// rejoin takes an instance to the node of its sharers, or has it wait until they have stopped.
func (d decider) rejoin() decision {
	switch apart := d.s.apart; {
	case !apart.pinned && d.i.Spec.OnExit != cluster.RunOnce:
		return d.mark(cluster.Pending, apart.reason)
	case d.i.Reason != apart.reason:
		return d.mark(d.i.State, apart.reason)
	}
	return decision{wake: d.now.Add(d.t.PlaceAgain)}
}

// collectOldCopy has a connected node report an instance that has failed over, so that it is told
// to delete its copy.
func (r *Reconciler) collectOldCopy(before, i cluster.Instance) {
	known := r.nodes[before.Node]
	if known == nil || i.Node == before.Node {
		return
	}
	if n := (cluster.Node{State: known.state, Faults: known.faults}); state.CutOffFromCeph(n) || state.EngineFailed(n) && i.Displaced {
		r.order(ssntp.RequestInventory, before.Node, nil)
	}
}
