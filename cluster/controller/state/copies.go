package state

import (
	"cmp"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// BeginAsVolume makes a volume a copy of another one. If that has no data yet, the copy begins in
// the same way.
func BeginAsVolume(r store.Reader, volume *cluster.Volume, ref string) error {
	source, err := Volumes.FindOwn(r, volume.Tenant, ref)
	if err != nil {
		return err
	}
	if source.State != cluster.VolumeAvailable {
		return fmt.Errorf("volume %q: %w: it is %s; only an available volume can be copied", ref, cluster.ErrConflict, source.State)
	}
	if source.Restoring != "" {
		return BeingRestored(r, source.Restoring, "volume", VolumeName(source))
	}
	if err := CheckArrived(source.Arriving, "volume "+VolumeName(source)); err != nil {
		return err
	}
	if source.Growing {
		return fmt.Errorf("volume %q: %w: it is growing; wait until that has finished", ref, cluster.ErrConflict)
	}
	volume.Content, volume.Image = source.Content, source.Image
	wanted, kept := volume.Storage, source.Storage
	if source.Made {
		kept = cmp.Or(kept, cluster.StorageLocal)
	}
	volume.Storage = cmp.Or(wanted, kept)
	if source.Made {
		if volume.Storage != kept {
			return fmt.Errorf("volume %q: %w: it is in storage %s, and its copy must be there, too", ref, cluster.ErrInvalid, kept)
		}
		volume.Source, volume.Image, volume.Node, volume.State = source.ID, nil, source.Node, cluster.VolumeCreating
	}
	return Enlarge(volume, source.SizeMiB, "volume "+ref)
}

// beginAsInstanceCopy makes the volume of a new instance a copy of another one. Its node copies the
// data when the instance first starts, as it does with an image.
func beginAsInstanceCopy(r store.Reader, v *cluster.Volume, kind cluster.Kind, ref string) error {
	if err := BeginAsVolume(r, v, ref); err != nil {
		return err
	}
	if err := checkContent(*v, kind); err != nil {
		return fmt.Errorf("volume %q: %w", ref, err)
	}
	v.State, v.Content = cluster.VolumeAttached, cluster.ContentFor(kind)
	return nil
}

// uncopied reports whether a volume still needs the data of its source.
func uncopied(v cluster.Volume) bool { return v.Source != "" && !v.Made }

// CheckNotCopied returns ErrConflict if a copy of a volume is pending.
func CheckNotCopied(tx store.Tx, source cluster.Volume) error {
	if err := checkNotAwaited(tx, source); err != nil {
		return err
	}
	for v := range Volumes.By(tx, ByState, string(cluster.VolumeCreating)) {
		if v.Source == source.ID {
			return fmt.Errorf("%w: it is being copied to another volume; wait until that has finished", cluster.ErrConflict)
		}
	}
	return nil
}

// checkNotAwaited returns ErrConflict if an instance has yet to get its copy of a volume.
func checkNotAwaited(tx store.Tx, source cluster.Volume) error {
	if !source.Made {
		return nil // its copies do not refer to it
	}
	// Every new copy writes this row, so reading it protects the scans below.
	if _, err := Usages.Get(tx, source.Tenant); err != nil {
		return err
	}
	awaited := func(instance string) error {
		return fmt.Errorf("%w: instance %s needs a copy of it; wait until that instance has started, or delete it", cluster.ErrConflict, instance)
	}
	for v := range Volumes.By(tx, ByTenant, source.Tenant) {
		if v.Source == source.ID && uncopied(v) && v.Instance != "" {
			return awaited(InstanceName(tx, v.Instance))
		}
	}
	for batch := range Batches.By(tx, ByTenant, source.Tenant) {
		for _, v := range batch.Volumes {
			if v.Source == source.ID {
				return awaited(batch.InstanceName(batch.Unfolded))
			}
		}
	}
	return nil
}

// nodeOfCopies returns the node that the instances of a batch must run on, because of their
// requirements or the sources of their volumes; empty if any node will do.
func nodeOfCopies(r store.Reader, batch cluster.Batch) (string, error) {
	node := batch.Template.Spec.Requirements.Node
	for _, v := range batch.Volumes {
		if node != "" && v.Node != "" && v.Node != node {
			source, _ := Volumes.Get(r, v.Source)
			return "", onOtherNode(VolumeName(source), v.Node, node)
		}
		node = cmp.Or(node, v.Node)
	}
	return node, nil
}
