package state

import (
	"cmp"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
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
	if err := VolumeActivities(r, source).Refuse(OpCopy); err != nil {
		return err
	}
	volume.Content, volume.Image, volume.Architecture = source.Content, source.Image, source.Architecture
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
