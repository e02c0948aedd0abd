package usecase

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// AttachVolume attaches a volume to an instance of the same tenant. One that does not run has it
// from its next start on. To a running VM its node attaches it, and meanwhile the volume is
// attaching. ErrConflict: the volume is attached and not shared, the instance runs and is no VM, it
// is between states, or the two are on different nodes.
func (c *Controller) AttachVolume(ctx context.Context, scope, ref, instanceRef string, place cluster.VolumePlace, match ...Tag) (cluster.Volume, error) {
	if err := c.UnfoldInstance(ctx, scope, instanceRef); err != nil {
		return cluster.Volume{}, err
	}
	return c.changeVolume(ctx, scope, ref, match, func(tx store.Tx, v *cluster.Volume) error {
		i, err := changeable(tx, v.Tenant, instanceRef)
		if err != nil {
			return err
		}
		if err := c.site.AttachVolume(tx, v, i, place); err != nil {
			return err
		}
		if !state.Ended(i.State) {
			beginHandover(v, cluster.VolumeAttaching)
			return nil
		}
		if err := cmp.Or(state.Volumes.Put(tx, *v), state.CheckSharing(tx, i)); err != nil {
			return err
		}
		return state.PutEvent(tx, state.HandoverEvent(*v, i, true))
	})
}

// changeable finds an instance whose volumes can be changed: one that does not run, or a running
// VM.
func changeable(tx store.Tx, tenant, ref string) (cluster.Instance, error) {
	found, _, err := findInstance(tx, tenant, ref)
	if err != nil {
		return found, err
	}
	i, err := state.Instances.Get(tx, found.ID) // protects it
	if err != nil {
		return i, state.NoSuch("instance", ref)
	}
	switch busy := state.InstanceActivities(tx, i).Refuse(state.OpRemount); {
	case i.Service != "" && !i.Member.Kept:
		return i, fmt.Errorf("%w: instance %s gets its volumes from service %s; edit the volumes of its workload", cluster.ErrConflict, i.Name, state.ServiceName(tx, i.Service))
	case busy != nil:
		return i, busy
	case state.Ended(i.State), i.Kind == cluster.KindVM && state.Runs(i):
		return i, nil
	case i.Kind == cluster.KindVM:
		return i, fmt.Errorf("%w: instance %s is %s; wait until it is active, or stopped", cluster.ErrConflict, i.Name, i.State)
	}
	return i, fmt.Errorf("%w: instance %s is %s; stop it first", cluster.ErrConflict, i.Name, i.State)
}

// DetachVolume detaches a volume from its instance: at once if that does not run. From a running VM
// its node detaches it, and meanwhile the volume is detaching. A shared volume is detached from all
// its instances, or from none.
func (c *Controller) DetachVolume(ctx context.Context, scope, ref string, match ...Tag) (cluster.Volume, error) {
	return c.changeVolume(ctx, scope, ref, match, func(tx store.Tx, v *cluster.Volume) error {
		switch {
		case v.State == cluster.VolumeDetaching:
			return fmt.Errorf("%w: it is being detached; wait until that has finished", cluster.ErrConflict)
		case v.Instance == "":
			return fmt.Errorf("%w: no instance has it", cluster.ErrConflict)
		}
		for _, id := range v.Users() {
			if err := detachFrom(tx, v, id); err != nil {
				return err
			}
		}
		return nil
	})
}

func detachFrom(tx store.Tx, v *cluster.Volume, instance string) error {
	i, err := changeable(tx, v.Tenant, instance)
	if err != nil {
		return err
	}
	if bootVolume(tx, i) == v.ID {
		return fmt.Errorf("%w: instance %s boots from it; delete the instance; the volume is kept", cluster.ErrConflict, i.Name)
	}
	if !state.Ended(i.State) {
		beginHandover(v, cluster.VolumeDetaching)
		return nil
	}
	empty, target := state.AwaitsCopy(*v, i), v.PlacesIn(i.ID)[0].Target
	state.LeaveVolume(v, i.ID)
	event := state.HandoverEvent(*v, i, false)
	if empty {
		event.Severity = cluster.Warning
		event.Message += " It is still empty, because the instance did not start with it; the files in " + target + " stay in the instance."
	}
	return state.PutEvent(tx, event)
}

// bootVolume is the id of the volume that an instance boots from; empty when it has a disk of its
// own.
func bootVolume(r store.Reader, i cluster.Instance) string {
	if !i.Spec.BootsFromVolume() {
		return ""
	}
	return state.MountsOf(r, i.ID)[0].Volume.ID
}

// VolumeAttachment is an existing volume that a new instance has.
type VolumeAttachment = state.Attachment

// beginHandover begins to attach or detach a volume while its instance runs. Revisions also grow
// with the clock, so that those of a restored store are newer than what nodes know.
func beginHandover(v *cluster.Volume, to cluster.VolumeState) {
	v.State, v.Reason = to, ""
	v.Revision = max(v.Revision+1, uint64(time.Now().UnixMilli()))
}
