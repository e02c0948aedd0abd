package collect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move/follow"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// settleConversion undoes a conversion that its node has not installed. It completes an installed
// one if that is the volume's latest. Otherwise the node forgets it, and erases neither copy.
func (c *collector) settleConversion(ctx context.Context, a task.Attempt) error {
	if !a.Installed || len(a.Volumes) != 1 {
		return c.release(ctx, a)
	}
	var latest bool
	_, err := c.env.Store.Update(ctx, func(tx store.Tx) (err error) {
		v, unknown := state.Volumes.Get(tx, a.Volumes[0])
		if unknown == nil && missed(tx, v, a) {
			err = followConversion(tx, &v, a)
		}
		latest = unknown == nil && v.Converted == a.Tokens[v.ID] && v.Storage == a.Storage
		return err
	})
	switch {
	case err != nil, latest && a.Dropped:
	case latest:
		if _, err = c.call(ctx, a.From, task.MoveInstall, a.ID); err == nil {
			_, err = c.call(ctx, a.From, task.MoveDrop, a.ID)
		}
	default:
		if err = c.checkOwned(a); err == nil {
			_, err = c.call(ctx, a.From, task.MoveForget, a.ID)
		}
	}
	return err
}

// missed reports whether a conversion is newer than a volume's row, which then comes from a backup
// of the store. The token of a volume in Ceph cannot tell, because each placement raises it. Once
// the store is settled, only a local volume's own node is believed.
func missed(r store.Reader, v cluster.Volume, a task.Attempt) bool {
	token := a.Tokens[v.ID]
	restoration, restored := state.LastRestoration(r)
	switch {
	case token <= v.Converted, v.Content == cluster.ContentDisk, restoration.Relocated:
		return false
	case a.Storage != cluster.StorageCeph && a.Storage != cluster.StorageLocal:
		return false
	}
	return v.Shared() || token >= v.Token && (restored || v.Node == a.From)
}

// followConversion records a missed conversion, and restarts the instances that it has left stopped
// or unable to start.
func followConversion(tx store.Tx, v *cluster.Volume, a task.Attempt) error {
	name := state.VolumeName(*v)
	if _, moving := state.MoveOf(tx, v.ID); moving || v.Restoring != "" {
		return fmt.Errorf("volume %s is part of another move or of a restore", name)
	}
	token := a.Tokens[v.ID]
	if state.SetStorage(v, a.Storage, a.From, token); !v.Shared() {
		v.Token = token // so that a copy from a later move is newer
	}
	v.Content = cluster.ContentFiles
	err := follow.Volume(tx, *v, v.Node, token)
	for _, id := range v.Users() {
		i, unknown := state.Instances.Get(tx, id)
		down := i.State == cluster.Failed || !a.Dropped && i.Node == a.From && !state.Ended(i.State)
		if unknown == nil && down && i.Desired == cluster.WantActive && i.Spec.OnExit != cluster.RunOnce && !state.IsHeld(i) {
			state.Restart(&i, time.Now().UTC())
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
	}
	message := fmt.Sprintf("Volume %s is in storage %s, to which it had moved before the store was restored.", name, a.Storage)
	return errors.Join(err, state.PutEvent(tx, cluster.Event{Severity: cluster.Info, Tenant: v.Tenant, Node: a.From, Reason: "FoundMoved", Message: message}))
}
