package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// HasLocalFiles reports whether an instance may have written to a root file system or root disk
// that only its node has. What the instance of a job writes there is scratch data.
func HasLocalFiles(i cluster.Instance) bool {
	return i.Node != "" && i.Bound && !i.IsCNCI() && i.Job == "" && !i.Spec.BootsFromVolume() && i.Desired != cluster.WantDeleted
}

// localData names what an instance has on its node beside scratch space: a VM's root disk, or a
// container's VOLUME data. It is empty if there is none, or if `drain: start-first` declares the
// instance replaceable. A stopped VM cannot be replaced. In a service it only orders updates.
func localData(i cluster.Instance) string {
	if i.State == cluster.Starting && i.ImageVolumes.Exist() {
		i.Bound = true // it may be running already
	}
	replaceable := i.Spec.Drain == cluster.StartFirst && i.Service == ""
	switch {
	case !HasLocalFiles(i) || i.Retired:
	case i.Kind == cluster.KindVM && (!replaceable || !wantedRunning(i)):
		return "disk"
	case i.Kind != cluster.KindContainer || replaceable:
	case i.ImageVolumes == cluster.CoveredImageVolumes && i.Service != "" && !i.Member.Hides: // its volumes have copies
	case i.ImageVolumes == cluster.CoveredImageVolumes && i.Service != "":
		return "hidden VOLUME data"
	case i.ImageVolumes.Exist():
		return "VOLUME data"
	case i.ImageVolumes != cluster.NoImageVolumes:
		return "VOLUME data (if any: the node has not reported it)"
	}
	return ""
}

// DataOutsideVolumes names what deleting an instance would discard beside scratch space, whatever
// its drain order; empty if nothing.
func DataOutsideVolumes(i cluster.Instance) string {
	i.Spec.Drain = cluster.StopFirst
	return localData(i)
}

func wantedRunning(i cluster.Instance) bool {
	return i.Desired == cluster.WantActive && !Ended(i.State)
}

// KeptData is the local data for which an instance stays when its node is evacuated; empty if it
// may leave. An instance that has already begun to leave is not held back.
func KeptData(r store.Reader, i cluster.Instance) string {
	if i.State == cluster.Pending || i.State == cluster.Stopping && i.Desired == cluster.WantActive {
		return ""
	}
	if n, err := Nodes.Get(r, i.Node); err == nil && n.DiscardData {
		return ""
	}
	for v := range Volumes.By(r, ByInstance, i.ID) {
		if AwaitsCopy(v, i) {
			return "data for the new volume " + VolumeName(v)
		}
	}
	return localData(i)
}

// MovesWithData reports whether a node's evacuation leaves an instance to a move, because it has
// local data or is a running VM in Ceph. Those that must share its node go with it.
func MovesWithData(r store.Reader, n cluster.Node, i cluster.Instance) bool {
	switch {
	case !n.WithData || i.Node != n.ID || i.IsCNCI() || i.Retired || i.Desired == cluster.WantDeleted || i.State == cluster.Pending:
		return false
	case BoundVolume(r, i.ID) != "":
		return true
	case i.State == cluster.Stopping && i.Desired == cluster.WantActive: // it has begun to leave
		return false
	}
	for v := range Volumes.By(r, ByInstance, i.ID) {
		if AwaitsCopy(v, i) || v.Shared() && i.Kind == cluster.KindVM && Runs(i) && !slices.Contains(n.NotLive, i.ID) {
			return true
		}
	}
	return DataOutsideVolumes(i) != ""
}

// LocalData lists the user data that would be lost with a node, sorted: its volumes, the local data
// of instances, and the files of stopped ones.
func LocalData(r store.Reader, node string) []string {
	items := LocalVolumes(r, node)
	for i := range Instances.By(r, ByNode, node) {
		what, kind := localData(i), string(i.Kind)
		if i.Kind == cluster.KindVM {
			kind = "VM"
		} else if HasLocalFiles(i) && !i.Retired && !wantedRunning(i) {
			what = "files"
		}
		if what != "" {
			items = append(items, fmt.Sprintf("the %s of %s %s %s of tenant %s", what, i.State, kind, i.Name, tenantName(r, i.Tenant)))
		}
	}
	slices.Sort(items)
	return items
}

// LocalVolumes lists the volumes and snapshots that have their only copy on a node.
func LocalVolumes(r store.Reader, node string) (items []string) {
	for v := range Volumes.By(r, ByNode, node) {
		if Losable(v) && !Reproducible(r, v) {
			items = append(items, fmt.Sprintf("volume %s of tenant %s", VolumeName(v), tenantName(r, v.Tenant)))
		}
	}
	for s := range Snapshots.By(r, ByNode, node) {
		if s.State == cluster.CopyReady {
			items = append(items, fmt.Sprintf("snapshot %s of tenant %s", s.Name, tenantName(r, s.Tenant)))
		}
	}
	return items
}

// Losable reports whether a volume has data on its node that is neither lost nor being deleted.
func Losable(v cluster.Volume) bool {
	exists := v.Stays() || v.State == cluster.VolumeCreating
	return v.Node != "" && exists && v.State.May(cluster.VolumeLost) && v.State != cluster.VolumeLost
}

// LoseVolume records that a volume was lost with its node. It stays attached to its instance.
func LoseVolume(tx store.Tx, v cluster.Volume, node string) error {
	if v.State == cluster.VolumeDetaching {
		DetachVolume(&v)
	}
	v.State, v.Reason = cluster.VolumeLost, "its data was on node "+node+", which is gone"
	event := cluster.Event{
		Severity: cluster.Error,
		Tenant:   v.Tenant,
		Node:     v.Node,
		Reason:   "VolumeLost",
		Message:  "Volume " + VolumeName(v) + " is lost: " + v.Reason + ".",
	}
	return errors.Join(PutEvent(tx, event), Volumes.Put(tx, v))
}

// DiscardEvent tells a tenant that an instance has left its node without what it wrote there. The
// event is empty if the instance wrote nothing.
func DiscardEvent(i cluster.Instance, why string) cluster.Event {
	if !HasLocalFiles(i) {
		return cluster.Event{}
	}
	message := fmt.Sprintf("Instance %s loses what it wrote outside its volumes, because %s.", i.Name, why)
	return InstanceEvent(i, cluster.Warning, "DataDiscarded", message)
}

func tenantName(r store.Reader, id string) string {
	if tenant, err := Tenants.Get(r, id); err == nil {
		return tenant.Name
	}
	return id
}

// LoseSnapshot records that a ready snapshot was lost with its node.
func LoseSnapshot(tx store.Tx, s cluster.Snapshot, node string) error {
	s.State, s.Reason = cluster.CopyLost, "its data was on node "+node+", which is gone"
	event := cluster.Event{Severity: cluster.Error, Tenant: s.Tenant, Node: s.Node, Reason: "SnapshotLost", Message: "Snapshot " + s.Name + " is lost: " + s.Reason + "."}
	return errors.Join(PutEvent(tx, event), Snapshots.Put(tx, s))
}
