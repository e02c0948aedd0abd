package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CheckVolume refuses a new volume whose data the cluster could not keep.
func (s Site) CheckVolume(v cluster.Volume) error {
	if s.Volatile && !v.Ephemeral {
		return fmt.Errorf("%w: this cluster keeps its state in memory, so a restart would delete the volume; "+
			"use a workload's volume with `ephemeral: true`, or ask an operator to remove controller.store.memory", cluster.ErrConflict)
	}
	return nil
}

// DetachVolume takes a volume from all its instances. A lost volume stays lost. A copy that the
// instance never started with is completed now, so that it stops depending on its source.
func DetachVolume(v *cluster.Volume) {
	v.LastTarget = cmp.Or(v.Place.Target, v.LastTarget)
	v.SetMounts(nil)
	switch {
	case v.State == cluster.VolumeLost:
	case uncopied(*v):
		v.State = cluster.VolumeCreating
	default:
		v.State = cluster.VolumeAvailable
	}
}

// LeaveVolumes detaches the volumes of an instance that will never start again, and deletes the
// ephemeral ones. A volume that was never created is free to go to any node. The volumes of a
// Compose project record its directory, which may be lost with the instance's labels.
func LeaveVolumes(tx store.Tx, i cluster.Instance) (err error) {
	for _, v := range slices.Collect(Volumes.By(tx, ByInstance, i.ID)) {
		LeaveVolume(&v, i.ID)
		if v.Directory == "" && v.Owner != "" && v.Owner == i.Labels[cluster.ComposeProjectLabel] {
			v.Directory = i.Labels[cluster.ComposeDirectoryLabel]
		}
		if v.Ephemeral {
			v.State = cluster.VolumeDeleting
		} else {
			ReleaseNode(tx, &v, i.ID)
		}
		err = errors.Join(err, Volumes.Put(tx, v))
	}
	return err
}

// BoundVolume names a volume of an instance that has data on its node, and so keeps the instance
// there; empty when there is none.
func BoundVolume(r store.Reader, instance string) string {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.Stays() && !Reproducible(r, v) {
			return VolumeName(v)
		}
	}
	return ""
}

// Reproducible reports whether any node can create a volume again with the same content: it is an
// ephemeral copy of an image that still exists, and has only ever been mounted read-only. A volume
// that was once detached may have been mounted writable in between.
func Reproducible(r store.Reader, v cluster.Volume) bool {
	neverWritable := v.Place.ReadOnly && !v.Place.Shared && v.LastTarget == "" && v.Revision == 0
	return v.Ephemeral && !v.Shared() && neverWritable && v.State == cluster.VolumeAttached && v.Content == cluster.ContentFiles &&
		v.Image != nil && peek(r, Images, v.Image.ID).State == cluster.ImageActive
}

// MeasuredOn returns the node whose statistics have a volume's usage: its own, or that of the users
// of a file system in Ceph.
func MeasuredOn(r store.Reader, v cluster.Volume) string {
	if !v.CephFiles() {
		return v.Node
	}
	first, _ := PeekInstance(r, v.Instance)
	return cmp.Or(UsersNode(r, v, ""), first.Node)
}

// VolumesUsage is what n times these volumes count against a quota.
func VolumesUsage(all []cluster.Volume, n int) (usage cluster.Usage) {
	for _, v := range all {
		usage.Volumes += int64(n)
		usage.DiskMiB += int64(n) * v.SizeMiB
	}
	return usage
}

// HandoverEvent is the event of an attach or detach that has ended; v is the volume as it is then.
func HandoverEvent(v cluster.Volume, i cluster.Instance, attaching bool) cluster.Event {
	name, attached := VolumeName(v), v.State == cluster.VolumeAttached && len(v.PlacesIn(i.ID)) > 0
	switch {
	case attaching && attached:
		return InstanceEvent(i, cluster.Info, "VolumeAttached", fmt.Sprintf("Volume %s was attached to instance %s.", name, i.Name))
	case attaching:
		return InstanceEvent(i, cluster.Warning, "VolumeNotAttached", fmt.Sprintf("Volume %s was not attached to instance %s: %s", name, i.Name, v.Reason))
	case attached:
		return InstanceEvent(i, cluster.Warning, "VolumeNotDetached", fmt.Sprintf("Volume %s was not detached from instance %s: %s", name, i.Name, v.Reason))
	}
	return InstanceEvent(i, cluster.Info, "VolumeDetached", fmt.Sprintf("Volume %s was detached from instance %s.", name, i.Name))
}

// NextToken is larger than all earlier tokens of a volume, also those that a restored store has
// forgotten.
func NextToken(v cluster.Volume) uint64 { return max(v.Token+1, uint64(time.Now().UnixMilli())) }

// SharedStorage is the storage beyond the node that the volumes of an instance need; empty is none.
func SharedStorage(r store.Reader, instance string) cluster.Storage {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.Shared() {
			return v.Storage
		}
	}
	return ""
}

// VolumeName is the name of a volume, or its id if it has none.
func VolumeName(v cluster.Volume) string { return cmp.Or(v.Name, v.ID) }
