// Package follow records data on the node to which a move has taken it, if the store has missed
// that move because it was restored from an older backup. Callers must have established that the
// node has the data, and must have read the rows by key.
package follow

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Instance records an instance on a node, where it starts if it should be running. Its disks in
// Ceph get new tokens, and its volumes without data go with it.
func Instance(tx store.Tx, i cluster.Instance, node string) (cluster.Instance, error) {
	now := time.Now().UTC()
	switch {
	case i.State == cluster.Deleting, i.State == cluster.Exited, i.State == cluster.Stopped:
	case i.Desired == cluster.WantActive && i.Spec.OnExit != cluster.RunOnce:
		state.Enter(&i, cluster.Scheduled, "", now)
	case i.State != cluster.Failed: // an instance that runs once moves only after it has ended
		i.Desired = cluster.WantStopped
		state.Enter(&i, cluster.Stopped, "", now)
	}
	i.Node, i.Explanation = node, "it had moved there before the store was restored"
	err := state.Instances.Put(tx, i)
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, i.ID)) {
		switch {
		case v.CephFiles(): // it may be mounted, so the node reports its token
			continue
		case v.Shared():
			v.Token = state.NextToken(v)
		case !v.Made && v.Source == "", state.Scratch(v): // a failover has created that anew
			v.Node = node
		default:
			continue
		}
		_, _ = state.Volumes.Get(tx, v.ID) // protects it
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return i, err
}

// Volume records a local volume on a node, whose copy has the given token.
func Volume(tx store.Tx, v cluster.Volume, node string, token uint64) error {
	v.Node, v.Token, v.Made = node, max(v.Token, token), true
	if v.State == cluster.VolumeLost || v.State == cluster.VolumeCreating {
		if v.State, v.Reason = cluster.VolumeAvailable, ""; v.Instance != "" {
			v.State = cluster.VolumeAttached
		}
	}
	return state.Volumes.Put(tx, v)
}

// Snapshot records a snapshot on a node.
func Snapshot(tx store.Tx, s cluster.Snapshot, node string) error {
	if s.Node = node; s.State == cluster.CopyLost {
		s.State, s.Reason = cluster.CopyReady, ""
	}
	return state.Snapshots.Put(tx, s)
}

// Event reports that data, such as "Volume db", was found on a node.
func Event(tenant, title, node string) cluster.Event {
	message := title + " is on node " + node + ", to which it had moved before the store was restored."
	return cluster.Event{Severity: cluster.Info, Tenant: tenant, Node: node, Reason: "FoundMoved", Message: message}
}
