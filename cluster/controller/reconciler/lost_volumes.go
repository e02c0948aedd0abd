package reconciler

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// lostForGood reports whether an operator has evacuated a missing node, or deleted it.
func lostForGood(view store.Reader, node string) bool {
	n, err := state.Nodes.Get(view, node)
	return err != nil || n.Evacuated && n.State == cluster.NodeMissing
}

// loseOrphanedVolumes marks the volumes of deleted nodes as lost. Earlier releases deleted a node
// and left its volumes available.
func (r *Reconciler) loseOrphanedVolumes(view store.Reader) {
	orphaned := func(view store.Reader, v cluster.Volume) bool {
		return state.Losable(v) && !state.Nodes.Has(view, v.Node)
	}
	for v := range state.Volumes.All(view) {
		if orphaned(view, v) {
			r.editVolume(v.ID, func(tx store.Tx, v *cluster.Volume) (bool, error) {
				if !orphaned(tx, *v) {
					return false, nil
				}
				return false, state.LoseVolume(tx, *v, v.Node)
			})
		}
	}
}

// recoverVolume makes a lost volume usable again, because its node has returned with it.
func (r *Reconciler) recoverVolume(id string) {
	r.editVolume(id, func(tx store.Tx, v *cluster.Volume) (bool, error) {
		if v.State != cluster.VolumeLost {
			return false, nil
		}
		v.State, v.Reason, v.Made = cluster.VolumeAvailable, "", true
		if v.Instance != "" {
			v.State = cluster.VolumeAttached
		}
		return true, state.PutEvent(tx, cluster.Event{
			Severity: cluster.Info,
			Tenant:   v.Tenant,
			Node:     v.Node,
			Reason:   "VolumeRecovered",
			Message:  "Volume " + state.VolumeName(*v) + " can be used again: its node is back.",
		})
	})
}
