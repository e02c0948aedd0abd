package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// HasLocalFiles reports whether an instance may have written to a root file system or root disk
// that only its node has.
func HasLocalFiles(i cluster.Instance) bool {
	return i.Node != "" && i.Bound && !i.IsCNCI() && !i.Spec.BootsFromVolume() && i.Desired != cluster.WantDeleted
}

// KeepsDisk reports whether an instance is a stopped VM with a root disk on its node. An evacuation
// leaves it there.
func KeepsDisk(i cluster.Instance) bool {
	return i.Kind == cluster.KindVM && Ended(i.State) && HasLocalFiles(i) && !i.Retired
}

// CheckDiskStays refuses to start a stopped VM on an evacuated node, which it would leave without
// its disk.
func CheckDiskStays(r store.Reader, i cluster.Instance) error {
	if n, err := Nodes.Get(r, i.Node); err != nil || !n.Evacuated || !KeepsDisk(i) || BoundVolume(r, i.ID) != "" {
		return nil
	}
	return fmt.Errorf("%w: its disk is on a node in maintenance; start it when an operator has restored that node", cluster.ErrConflict)
}

// LocalData lists the user data that would be lost with a node, sorted: its volumes, and the root
// disks and files of instances. It omits instances that are meant to be restarted from their image:
// running containers and processes, and running VMs with `drain: start-first`.
func LocalData(r store.Reader, node string) []string {
	items := LocalVolumes(r, node)
	for i := range Instances.By(r, ByNode, node) {
		if !HasLocalFiles(i) || i.Retired {
			continue
		}
		runs := i.Desired == cluster.WantActive && !Ended(i.State)
		switch {
		case i.Kind == cluster.KindVM && (!runs || i.Spec.Drain != cluster.StartFirst):
			items = append(items, fmt.Sprintf("the disk of %s VM %s of tenant %s", i.State, i.Name, tenantName(r, i.Tenant)))
		case !runs:
			items = append(items, fmt.Sprintf("the files of %s %s %s of tenant %s", i.State, i.Kind, i.Name, tenantName(r, i.Tenant)))
		}
	}
	slices.Sort(items)
	return items
}

// LocalVolumes lists the volumes that have their only copy on a node.
func LocalVolumes(r store.Reader, node string) (items []string) {
	for v := range Volumes.By(r, ByNode, node) {
		if Losable(v) {
			items = append(items, fmt.Sprintf("volume %s of tenant %s", VolumeName(v), tenantName(r, v.Tenant)))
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
