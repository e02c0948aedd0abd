package reconciler

import (
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// This file attaches volumes to running VMs, and detaches them.

// wakeVolumes looks again at volumes that are being attached to or detached from a changed
// instance.
func (r *Reconciler) wakeVolumes(before, i cluster.Instance) {
	if i.Kind != cluster.KindVM || before.State == i.State && before.Generation == i.Generation && before.Desired == i.Desired {
		return
	}
	for v := range state.Volumes.By(r.store.Latest(), state.ByInstance, i.ID) {
		if v.State.Changing() {
			delete(r.ordered, v.ID)
			r.agenda.volumes.Add(v.Tenant, v.ID)
		}
	}
}

// changeOrder is the order to attach or detach a volume while its instance runs; nil when there is
// none to give.
func (r *Reconciler) changeOrder(view store.Reader, v cluster.Volume) (change *payload.VolumeChange, node string) {
	i, err := state.Instances.Get(view, v.Instance)
	switch {
	case err != nil: // the instance is just gone, and leaves its volumes behind
		return nil, ""
	case state.Ended(i.State):
		r.settleVolume(v.ID)
		return nil, ""
	case !state.Runs(i) || i.Node != v.Node && !v.Shared():
		// looked at again when the instance changes
		return nil, ""
	}
	return &payload.VolumeChange{Instance: i.ID, Generation: i.Generation, Revision: v.Revision, Detach: v.State == cluster.VolumeDetaching}, i.Node
}

// settleVolume completes an attach or detach whose instance has ended: that needs no node.
func (r *Reconciler) settleVolume(id string) {
	r.edits = append(r.edits, edit{cost: 3, apply: func(tx store.Tx) (func(), error) {
		before, err := state.Volumes.Get(tx, id)
		if err != nil || !before.State.Changing() {
			return nil, nil
		}
		i, err := state.Instances.Get(tx, before.Instance)
		if err != nil || !state.Ended(i.State) {
			return nil, nil
		}
		after := before
		if after.State == cluster.VolumeDetaching {
			state.DetachVolume(&after)
		} else {
			after.State = cluster.VolumeAttached
		}
		after.Reason = ""
		return nil, putChange(tx, before, after)
	}})
}

// recordChange applies a report to a volume that is being attached or detached. It is pure. Reports
// about an earlier change are ignored.
func recordChange(v cluster.Volume, report payload.VolumeReport) (cluster.Volume, verdict) {
	if report.Revision != v.Revision {
		return v, nothing
	}
	attaching := v.State == cluster.VolumeAttaching
	switch {
	case attaching && report.State == cluster.VolumeAttached:
		v.State, v.Reason, v.Made = cluster.VolumeAttached, "", true
	case attaching && report.State == cluster.VolumeFailed:
		state.DetachVolume(&v)
		v.Reason = state.Clip(report.Reason)
	case !attaching && report.State == cluster.VolumeAvailable:
		state.DetachVolume(&v)
		v.Reason = ""
	case !attaching && report.State == cluster.VolumeFailed:
		v.State, v.Reason = cluster.VolumeAttached, state.Clip(report.Reason)
	default:
		return v, nothing
	}
	return v, changed
}

// putChange stores the result of an attach or detach, with its event.
func putChange(tx store.Tx, before, after cluster.Volume) error {
	var event cluster.Event
	if i, err := state.Instances.Get(tx, before.Instance); err == nil {
		event = state.HandoverEvent(after, i, before.State == cluster.VolumeAttaching)
	}
	return errors.Join(state.PutEvent(tx, event), state.Volumes.Put(tx, after))
}
