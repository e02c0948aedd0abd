package reconciler

import (
	"github.com/ciaocloud/ciao/cluster"
	copies "github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// outOfService reports whether a node is deleted, or evacuated and disconnected. The deletion of a
// volume does not wait for such a node.
func outOfService(view store.Reader, node string) bool {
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
	v, _ := state.Volumes.Get(r.store.Latest(), id)
	for _, user := range v.Users() {
		r.edits = append(r.edits, edit{cost: 2, apply: func(tx store.Tx) (func(), error) { return nil, explainRecovery(tx, user) }})
	}
}

// explainRecovery tells how to start an instance that has failed with its node, once all its
// volumes are back.
func explainRecovery(tx store.Tx, id string) error {
	i, err := state.Instances.Get(tx, id)
	if err != nil || i.State != cluster.Failed || i.Node != "" && i.Reason != copies.ReasonVolumeLost || i.Job != "" || copies.HasLostVolume(tx, id) {
		return nil
	}
	i.Reason = "its node was lost, and has returned with its volumes; run `ciao start instance " + i.Name + "`"
	return state.Instances.Put(tx, i)
}
