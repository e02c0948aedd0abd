package reconciler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	commands "github.com/ciaocloud/ciao/cluster/controller/reconciler/command"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// This file has what happens to volumes together with their instances.

// followInstance updates the volumes of an instance that starts, leaves its node, or is found on
// one. A used volume stays on its node unless it is reproducible. An unused volume is released from
// its node when its last instance leaves.
func followInstance(tx store.Tx, before, after cluster.Instance) (err error) {
	ran := after.State != before.State && (after.State == cluster.Active || after.State == cluster.Exited)
	left := before.Node != "" && after.Node == ""
	found := after.Node != "" && after.Node != before.Node // after a restore
	if after.State == cluster.Failed && before.State != cluster.Failed {
		if err := renewTokens(tx, after.ID); err != nil {
			return err
		}
	}
	if !ran && !left && !found {
		return nil
	}
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, after.ID)) {
		crossed := ran && v.Content == cluster.ContentFiles && !after.Architecture.Allows(v.Architecture)
		if crossed {
			v.Architecture = after.Architecture
		}
		if v.Made && !(found && state.Scratch(v)) {
			if crossed {
				err = errors.Join(err, state.Volumes.Put(tx, v))
			}
			continue
		}
		if ran {
			err = errors.Join(err, state.FillVolume(tx, &v, before))
		}
		v.Made = ran || v.Made && !state.Reproducible(tx, v)
		switch {
		case found && !v.Shared():
			v.Node = after.Node
		case left:
			state.ReleaseNode(tx, &v, after.ID)
		}
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return err
}

// releaseCopies releases an instance's reproducible volumes, so that its next node recreates them.
// It returns their ids, because the previous node still has the old copies.
func releaseCopies(tx store.Tx, instance string) (released []string, err error) {
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, instance)) {
		if v.Made && state.Reproducible(tx, v) {
			v.Node, v.Made = "", false
			released, err = append(released, v.ID), errors.Join(err, state.Volumes.Put(tx, v))
		}
	}
	return released, err
}

// deleteCopies tells a node to delete released volumes, and does not retry. If the order is lost,
// they are collected as strays after their instance is deleted.
func (r *Reconciler) deleteCopies(node string, ids []string) {
	for _, id := range ids {
		r.order(ssntp.Volume, node, payload.VolumeOrder{Volume: payload.Volume{ID: id}, Delete: true, Stray: true, Disposal: payload.Disposal{Purge: true}})
	}
}

// keepUsed marks the volumes that a deleted instance has written to, so that nobody creates them
// again. Its node knows them; that the instance ran may never have been reported.
func keepUsed(tx store.Tx, gone payload.InstanceReport, node string) (err error) {
	for _, id := range gone.Volumes {
		v, missing := state.Volumes.Get(tx, id)
		if missing != nil || v.Made || v.PlacesIn(gone.Instance) == nil || v.Node != node && !v.Shared() {
			continue
		}
		v.Made = true
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return err
}

// bindVolumes records the volumes of an instance on the node that was chosen for it; false when one
// is on another node. Volumes in shared storage stay where they are, and get a token with which the
// node takes them over, unless it has them for a sharer already.
func bindVolumes(tx store.Tx, instance, node string) (bool, error) {
	own := slices.Collect(state.Volumes.By(tx, state.ByInstance, instance))
	for _, v := range own {
		if cmp.Or(v.Node, state.UsersNode(tx, v, instance), node) != node {
			return false, nil
		}
	}
	for _, v := range own {
		switch {
		case v.Shared(): // written in any case, to conflict with an attachment
			if _, mounted := state.RunningUser(tx, v, instance); !mounted {
				v.Token = state.NextToken(v)
			}
		case v.Node == node && !v.Place.Shared: // a shared one is written, to conflict with ReleaseNode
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

// deleteOf is the command that removes an instance from its node. The node hears of a volume that
// was attached to a stopped instance only with the next command, and this one is its last chance to
// copy the covered files. An instance that only moves takes its volumes along instead.
func (r *Reconciler) deleteOf(view store.Reader, i cluster.Instance) payload.Delete {
	command := newDelete(view, i.Node, i.ID, i.Generation, r.keep)
	if i.Desired != cluster.WantDeleted || !i.Bound {
		return command
	}
	if slices.ContainsFunc(state.MountsOf(view, i.ID), state.Mount.KeepsCoveredFiles) {
		command.Volumes = commands.Volumes(view, i.ID, r.address)
	}
	return command
}

// reunion is the remedy for an instance that was restored without a volume whose node has since
// returned. It can follow that volume only if no other ties it to its present node.
func reunion(view store.Reader, i cluster.Instance, returned cluster.Volume) string {
	nameOf := func(node string) string {
		n, _ := state.Nodes.Get(view, node)
		return state.NodeName(n)
	}
	var own string
	for d := range state.Deletions.By(view, state.ByOriginal, i.ID) {
		if d.Node == returned.Node && d.Superseded && !d.Purging && time.Now().Before(d.Expires) {
			own = d.ID
		}
	}
	if own == "" {
		return fmt.Sprintf("to use it with the older, restored data, have an operator run `ciao move --volume %s --to %s`", state.VolumeName(returned), nameOf(i.Node))
	}
	for v := range state.Volumes.By(view, state.ByInstance, i.ID) {
		if v.Stays() && !v.Ephemeral && v.Node == i.Node {
			return fmt.Sprintf("its other data was restored elsewhere, so run `ciao stop instance %s`, have an operator run `ciao move %[1]s --to %s`, "+
				"and undelete that node's newer data with --replace (see `ciao list deletions`)", i.Name, nameOf(returned.Node))
		}
	}
	return "`ciao undelete instance " + own + " --replace` brings back the rest of that node's data"
}

// restoring returns the reason why an instance must wait for its data; empty if it may start.
func restoring(view store.Reader, i cluster.Instance) string {
	volumes := slices.Collect(state.Volumes.By(view, state.ByInstance, i.ID)) // a range-over-func would move i to the heap
	for _, v := range volumes {
		switch {
		case v.Restoring != "":
		case v.State == cluster.VolumeLost:
			return "waits until its lost volume " + state.VolumeName(v) + " is restored or detached"
		case v.Stays() && v.Node != i.Node && i.LeftData != nil:
			return "its volume " + state.VolumeName(v) + " has returned with a lost node; " + reunion(view, i, v)
		}
	}
	restore, waits := state.RestoreOf(view, i)
	if !waits {
		return ""
	}
	for _, v := range volumes {
		if i.Restoring == "" && v.Restoring == restore.ID { // only the volume can be undeleted
			return state.RestoreReason(restore, "volume", state.VolumeName(v))
		}
	}
	return state.RestoreReason(restore, "instance", i.Name)
}
