package reconciler

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/ssntp"
)

// A node gets orders for a volume while the volume is created as a copy, deleted, or attached to or
// detached from a running instance. Orders are repeated until the node answers. Everything else
// happens to a volume together with its instance.

// observeVolumes notes which volumes may need an order.
func (r *Reconciler) observeVolumes(batch store.Commit) {
	for row := range state.Volumes.Changes(batch) {
		if row.Deleted || row.Old.State != row.New.State {
			delete(r.ordered, row.Key) // the last order was about another state
			r.deadlines.set(subject{ofVolume, row.Key}, noTime)
		}
		if !row.Deleted && unfinished(row.New) {
			r.volumes[row.Key] = true
		}
	}
	for row := range state.Nodes.Changes(batch) {
		if row.Deleted || row.New.Evacuated && row.New.State == cluster.NodeMissing {
			r.resumeVolumes(r.store.Latest(), row.Key) // deletions need not wait for it any more
		}
	}
}

func unfinished(v cluster.Volume) bool {
	return v.State == cluster.VolumeCreating || v.State == cluster.VolumeDeleting || v.State.Changing()
}

// resumeVolumes repeats the orders that a node, or every node if it is empty, may have missed.
func (r *Reconciler) resumeVolumes(view store.Reader, node string) {
	if node == "" {
		r.loseOrphanedVolumes(view)
	}
	for _, unfinished := range []cluster.VolumeState{cluster.VolumeCreating, cluster.VolumeAttaching, cluster.VolumeDetaching, cluster.VolumeDeleting} {
		for v := range state.Volumes.By(view, state.ByState, string(unfinished)) {
			if node == "" || node == v.Node || v.Shared() {
				delete(r.ordered, v.ID)
				r.volumes[v.ID] = true
			}
		}
	}
}

// tendVolumes sends the orders that are due.
func (r *Reconciler) tendVolumes(view store.Reader, now time.Time) {
	for id := range r.volumes {
		v, err := state.Volumes.Get(view, id)
		if err != nil || !unfinished(v) {
			continue
		}
		if v.State == cluster.VolumeDeleting && !v.Shared() && (v.Node == "" || lostForGood(view, v.Node)) {
			r.removeVolume(id)
			continue
		}
		order := payload.VolumeOrder{Volume: r.volumeOf(v), Delete: v.State == cluster.VolumeDeleting}
		node := v.Node
		switch {
		case v.State.Changing():
			if order.Change, node = r.changeOrder(view, v); order.Change == nil {
				continue
			}
		case v.Shared():
			node = r.nodeForShared(view, id)
		}
		_, unreachable := r.silence(node)
		unreachable = unreachable || v.Shared() && node == ""
		switch due := r.ordered[id].Add(r.timing.Answer); {
		case !r.linked || unreachable:
			r.explainWaiting(v, node)
		case now.Before(due):
			r.deadlines.set(subject{ofVolume, id}, due)
		default:
			r.ordered[id] = now
			r.order(ssntp.Volume, node, order)
			r.deadlines.set(subject{ofVolume, id}, now.Add(r.timing.Answer))
		}
	}
	clear(r.volumes)
}

// explainWaiting records why a volume waits.
func (r *Reconciler) explainWaiting(v cluster.Volume, node string) {
	reason := fmt.Sprintf("node %s is not connected; this continues when it reconnects", node)
	if node == "" {
		reason = "no connected node can reach Ceph; this continues when one can (see `ciao show node`)"
	}
	if v.Reason != reason {
		r.editVolume(v.ID, func(_ store.Tx, now *cluster.Volume) (bool, error) {
			now.Reason = reason
			return unfinished(*now), nil
		})
	}
}

// editVolume changes one volume, unless change returns false.
func (r *Reconciler) editVolume(id string, change func(store.Tx, *cluster.Volume) (bool, error)) {
	r.edits = append(r.edits, edit{cost: 2, apply: func(tx store.Tx) (func(), error) {
		v, err := state.Volumes.Get(tx, id)
		if err != nil {
			return nil, nil
		}
		changed, err := change(tx, &v)
		if err != nil || !changed {
			return nil, err
		}
		return nil, state.Volumes.Put(tx, v)
	}})
}

func (r *Reconciler) removeVolume(id string) {
	r.edits = append(r.edits, edit{cost: 3, apply: func(tx store.Tx) (func(), error) {
		v, err := state.Volumes.Get(tx, id)
		if err != nil || v.State != cluster.VolumeDeleting {
			return nil, nil
		}
		return nil, removeVolume(tx, v)
	}})
}

// volumeReport records what a node says of one volume.
func (r *Reconciler) volumeReport(node string, report payload.VolumeReport) {
	if report.Stray {
		r.strayReport(node, report)
		return
	}
	r.edits = append(r.edits, edit{cost: 3, apply: func(tx store.Tx) (func(), error) {
		before, err := state.Volumes.Get(tx, report.Volume)
		if err != nil {
			return nil, nil
		}
		if before.State.Changing() && !isOn(tx, before.Instance, node) {
			return nil, nil
		}
		after, what := recordVolume(before, node, report)
		switch {
		case what == removed:
			return nil, removeVolume(tx, before)
		case what == changed && before.State.Changing():
			return nil, putChange(tx, before, after)
		case what == changed:
			return nil, putVolume(tx, after)
		}
		return nil, nil
	}})
}

// isOn reports whether an instance is on a node. Reports of other nodes about its volumes are late.
func isOn(r store.Reader, instance, node string) bool {
	i, err := state.Instances.Get(r, instance)
	return err == nil && i.Node == node
}

// recordVolume applies a report to a volume. It is pure. Only the volume's own node counts, unless
// the volume is shared.
func recordVolume(v cluster.Volume, node string, report payload.VolumeReport) (cluster.Volume, verdict) {
	if v.Node != node && !v.Shared() {
		return v, nothing
	}
	if v.State.Changing() {
		return recordChange(v, report)
	}
	switch {
	case v.State == cluster.VolumeDeleting && report.State == cluster.VolumeGone:
		return v, removed
	case v.State == cluster.VolumeCreating && report.State == cluster.VolumeAvailable:
		v.State, v.Reason, v.Made = cluster.VolumeAvailable, "", true
	case v.State == cluster.VolumeCreating && report.State == cluster.VolumeFailed:
		v.State, v.Reason = cluster.VolumeFailed, state.Clip(report.Reason)
	case v.State == cluster.VolumeDeleting && report.State == cluster.VolumeFailed && v.Reason != state.Clip(report.Reason):
		v.Reason = state.Clip(report.Reason) // the delete is repeated
	default:
		return v, nothing
	}
	return v, changed
}

// putVolume stores a changed volume, with an event if it could not be created.
func putVolume(tx store.Tx, v cluster.Volume) error {
	event := cluster.Event{Severity: cluster.Error, Tenant: v.Tenant, Node: v.Node}
	if v.State == cluster.VolumeFailed {
		event.Reason, event.Message = "VolumeFailed", "Volume "+state.VolumeName(v)+" could not be created: "+v.Reason
	}
	return errors.Join(state.PutEvent(tx, event), state.Volumes.Put(tx, v))
}

// followInstance updates the volumes of an instance that starts, leaves its node, or is found on
// one. A volume that was used stays where it is for good. One that was not is nowhere when the
// instance leaves.
func followInstance(tx store.Tx, before, after cluster.Instance) (err error) {
	ran := after.State != before.State && (after.State == cluster.Active || after.State == cluster.Exited)
	left := before.Node != "" && after.Node == ""
	found := after.Node != "" && after.Node != before.Node // after a restore
	if !ran && !left && !found {
		return nil
	}
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, after.ID)) {
		if v.Made {
			continue
		}
		v.Made = ran
		switch {
		case found && !v.Shared():
			v.Node = after.Node
		case left && !v.Stays():
			v.Node = ""
		}
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return err
}

// keepUsed marks the volumes that a deleted instance has written to, so that nobody creates them
// again. Its node knows them; that the instance ran may never have been reported.
func keepUsed(tx store.Tx, gone payload.InstanceReport, node string) (err error) {
	for _, id := range gone.Volumes {
		v, missing := state.Volumes.Get(tx, id)
		if missing != nil || v.Made || v.Instance != gone.Instance || v.Node != node && !v.Shared() {
			continue
		}
		v.Made = true
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return err
}

// bindVolumes records the volumes of an instance on the node that was chosen for it; false when one
// is on another node. Shared volumes stay where they are, and get a token with which the node takes
// them over.
func bindVolumes(tx store.Tx, instance, node string) (bool, error) {
	own := slices.Collect(state.Volumes.By(tx, state.ByInstance, instance))
	for _, v := range own {
		if v.Node != "" && v.Node != node {
			return false, nil
		}
	}
	for _, v := range own {
		switch {
		case v.Shared():
			v.Token = state.NextToken(v)
		case v.Node == node:
			continue
		default:
			v.Node = node
		}
		if err := state.Volumes.Put(tx, v); err != nil {
			return false, err
		}
	}
	return true, nil
}

// volumesOn are the volumes that a start gives to an instance, in order, without those that are
// being detached.
func (r *Reconciler) volumesOn(view store.Reader, instance string) (all []payload.Volume) {
	own := slices.SortedFunc(state.Volumes.By(view, state.ByInstance, instance), func(a, b cluster.Volume) int { return a.Place.Number - b.Place.Number })
	for _, v := range own {
		if v.State != cluster.VolumeDetaching {
			all = append(all, r.volumeOf(v))
		}
	}
	return all
}

// deleteOf is the command that removes an instance from its node. The node hears of a volume that
// was attached to a stopped instance only with the next command, and this one is its last chance to
// copy the covered files. An instance that only moves takes its volumes along instead.
func (r *Reconciler) deleteOf(view store.Reader, i cluster.Instance) payload.Delete {
	command := newDelete(view, i.Node, i.ID, i.Generation)
	if i.Desired != cluster.WantDeleted || !i.Bound {
		return command
	}
	for v := range state.Volumes.By(view, state.ByInstance, i.ID) {
		if state.KeepsCoveredFiles(v) {
			command.Volumes = r.volumesOn(view, i.ID)
			break
		}
	}
	return command
}

func (r *Reconciler) volumeOf(v cluster.Volume) payload.Volume {
	body := payload.Volume{
		ID: v.ID, Name: state.VolumeName(v), Storage: v.Storage, Token: v.Token, Content: v.Content, SizeMiB: v.SizeMiB, Source: v.Source, Made: v.Made, Target: v.Place.Target, ReadOnly: v.Place.ReadOnly,
		Subpath: v.Place.Subpath, Shared: v.Place.Shared,
	}
	if v.Image != nil && !v.Made {
		body.Image = &payload.Image{Content: *v.Image, Controller: r.address}
	}
	return body
}

// removeVolume removes a volume that no node has, and gives back its quota.
func removeVolume(tx store.Tx, v cluster.Volume) error {
	event := cluster.Event{Severity: cluster.Info, Tenant: v.Tenant, Node: v.Node, Reason: "VolumeDeleted", Message: "Volume " + state.VolumeName(v) + " was deleted."}
	return errors.Join(state.Volumes.Remove(tx, v), state.PutEvent(tx, event))
}

// wakeVolumes looks again at volumes that are being attached to or detached from a changed
// instance.
func (r *Reconciler) wakeVolumes(before, i cluster.Instance) {
	if i.Kind != cluster.KindVM || before.State == i.State && before.Generation == i.Generation && before.Desired == i.Desired {
		return
	}
	for v := range state.Volumes.By(r.store.Latest(), state.ByInstance, i.ID) {
		if v.State.Changing() {
			delete(r.ordered, v.ID)
			r.volumes[v.ID] = true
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

// nodeForShared chooses the node that gets the orders for a shared volume: always the same one
// while it is connected and reaches Ceph; empty when there is none.
func (r *Reconciler) nodeForShared(view store.Reader, volume string) (chosen string) {
	var highest uint64
	for n := range state.Nodes.All(view) {
		if n.State == cluster.NodeMissing || !slices.Contains(n.Roles, cluster.Compute) || !n.Reaches(cluster.StorageCeph) {
			continue
		}
		if _, unreachable := r.silence(n.ID); unreachable {
			continue
		}
		sum := fnv.New64a()
		sum.Write([]byte(volume + n.ID))
		if rank := sum.Sum64(); chosen == "" || rank > highest { // rendezvous hashing
			chosen, highest = n.ID, rank
		}
	}
	return chosen
}
