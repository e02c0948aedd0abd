package state

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A file system in Ceph has no node, but only one node can mount it. So all its users that may be
// running are on one node, and have the same token (ADR 109).

// MayRun reports whether a node may be running an instance, or may start it.
func MayRun(i cluster.Instance) bool { return i.Node != "" && !Ended(i.State) }

// tiesGroup reports whether the sharers of an instance's volumes must join it on its node. They
// need not wait for a missing node on which it has ended and has no data.
func tiesGroup(r store.Reader, i cluster.Instance) bool {
	return MayRun(i) || i.Node != "" && (peekNode(r, i.Node).State != cluster.NodeMissing || DataOutsideVolumes(i) != "")
}

// usersOf yields the instances that have a volume, except one, and those that are still in a batch.
func usersOf(r store.Reader, v cluster.Volume, except string) iter.Seq[cluster.Instance] {
	return func(yield func(cluster.Instance) bool) {
		for _, id := range v.Users() {
			if i, found := PeekInstance(r, id); found && id != except && !yield(i) {
				return
			}
		}
	}
}

// RunningUser returns a user of a volume that may be running, other than the one with id except.
func RunningUser(r store.Reader, v cluster.Volume, except string) (cluster.Instance, bool) {
	for i := range usersOf(r, v, except) {
		if MayRun(i) {
			return i, true
		}
	}
	return cluster.Instance{}, false
}

// UsersNode returns the node that mounts a file system in Ceph, or will when its stopped users
// start. It ignores the user with id except, and is empty for other volumes.
func UsersNode(r store.Reader, v cluster.Volume, except string) (node string) {
	if !v.CephFiles() {
		return ""
	}
	for i := range usersOf(r, v, except) {
		if MayRun(i) {
			return i.Node
		}
		if node == "" && tiesGroup(r, i) {
			node = i.Node
		}
	}
	return node
}

// MountedElsewhere says why an instance must not start on its node: a sharer of one of its volumes
// may be running on another one. It is empty if there is no such sharer.
func MountedElsewhere(r store.Reader, i cluster.Instance) string {
	id, node := i.ID, i.Node // a loop that used i would move it to the heap
	for v := range Volumes.By(r, ByInstance, id) {
		if !v.CephFiles() {
			continue
		}
		for other := range usersOf(r, v, id) {
			if MayRun(other) && other.Node != node {
				return fmt.Sprintf("instance %s uses its volume %s on another node", other.Name, VolumeName(v))
			}
		}
	}
	return ""
}

// LeaveSharers detaches the shared file systems in Ceph from an instance that has ended on a
// missing node, and is about to be deleted. It would otherwise count as running until that node
// returns, and draw its sharers there.
func LeaveSharers(tx store.Tx, i cluster.Instance) (err error) {
	if i.Node == "" || !HasCephFiles(tx, i.ID) || tiesGroup(tx, i) {
		return nil
	}
	for _, v := range slices.Collect(Volumes.By(tx, ByInstance, i.ID)) {
		if v.CephFiles() && v.Place.Shared && v.Made {
			LeaveVolume(&v, i.ID)
			err = errors.Join(err, Volumes.Put(tx, v))
		}
	}
	return err
}

// HasCephFiles reports whether an instance has a file system in Ceph.
func HasCephFiles(r store.Reader, instance string) bool {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.CephFiles() {
			return true
		}
	}
	return false
}

// Handles reports whether a node can work on those of the volumes that are in Ceph.
func Handles(n cluster.Node, volumes ...cluster.Volume) bool {
	return !slices.ContainsFunc(volumes, func(v cluster.Volume) bool {
		return !n.Reaches(v.Storage) || v.CephFiles() && !slices.Contains(n.Features, cluster.FeatureCephFiles)
	})
}

// RoomForFiles returns the size in MiB of a file system in Ceph that is filled with so many bytes.
// That size is a hard limit, so it has a margin for directories and partly used blocks.
func RoomForFiles(bytes int64) int64 { return mebibytes(bytes + bytes/4) }

// FitImage makes sure that a new file system in Ceph holds the unpacked files of its image. It
// refuses a requested size that is too small; zero requests none.
func FitImage(r store.Reader, v *cluster.Volume, requestedMiB int64) error {
	if !v.CephFiles() || v.Image == nil {
		return nil
	}
	bytes := peek(r, Images, v.Image.ID).Footprint()
	if requestedMiB == 0 {
		v.SizeMiB = max(v.SizeMiB, RoomForFiles(bytes))
	}
	return Enlarge(v, mebibytes(bytes), "the unpacked image "+v.Image.Name)
}
