package state

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var (
	growing = flag("growing", func(v cluster.Volume) bool { return v.Growing })
	// a VM's old size counts until it has ended, and a refusal is shown until the next start
	dueResizes = flag("resizing", func(i cluster.Instance) bool {
		r := i.Resize
		return r.Pending() || r != nil && (r.Generation != i.Generation || r.Running != cluster.Resources{} && (Ended(i.State) || i.Node == ""))
	})
)

// Resizing yields the instances whose Resize needs a step, and the volumes whose disks must grow.
func Resizing(r store.Reader) (iter.Seq[cluster.Instance], iter.Seq[cluster.Volume]) {
	return flagged(r, Instances.Table, dueResizes), flagged(r, Volumes.Table, growing)
}

// GrowVolume raises a volume's size within its tenant's quota, and stores the row. The disk grows
// later. After an error the transaction must be aborted.
func GrowVolume(tx store.Tx, v *cluster.Volume, mib int64) error {
	if err := checkGrowth(tx, *v, mib); err != nil || mib == v.SizeMiB {
		return err
	}
	v.SizeMiB, v.Growing = mib, mayHaveDisk(*v)
	if err := Volumes.Update(tx, *v); err != nil || v.Growing {
		return err
	}
	return PutEvent(tx, GrownEvent(*v))
}

// mayHaveDisk reports whether a node has created the volume's disk, or has been told to.
func mayHaveDisk(v cluster.Volume) bool {
	if v.CephFiles() && v.Token > 0 { // its image outlives a first start that has failed
		return true
	}
	return (v.Content == cluster.ContentDisk || v.CephFiles()) && (v.Made || v.Instance != "" || v.State == cluster.VolumeCreating)
}

func checkGrowth(r store.Reader, v cluster.Volume, mib int64) error {
	switch busy := VolumeActivities(r, v).Refuse(OpGrow); {
	case mib < v.SizeMiB:
		return fmt.Errorf("%w: it has %d MiB, and volumes cannot shrink; copy its files to a smaller volume", cluster.ErrInvalid, v.SizeMiB)
	case mib == v.SizeMiB:
		return nil
	case busy != nil:
		return busy
	case v.State == cluster.VolumeDeleting, v.State == cluster.VolumeFailed, v.State == cluster.VolumeLost:
		return Conflictf("it is %s, so it cannot grow", v.State)
	case !mayHaveDisk(v), v.CephFiles():
		return nil
	}
	i := peek(r, Instances, v.Instance)
	if v.Place.ReadOnly && i.Node != "" && !Ended(i.State) {
		return Conflictf("instance %s has it read-only; stop that instance, or detach the volume first", i.Name)
	}
	if node := cmp.Or(v.Node, i.Node); node != "" && !NodeHas(r, node, cluster.FeatureResize) {
		return Conflictf("its node runs a version of ciao that cannot grow disks; an operator must upgrade it first")
	}
	return nil
}

// GrownEvent returns the event for a volume that has finished growing.
func GrownEvent(v cluster.Volume) cluster.Event {
	message := fmt.Sprintf("Volume %s has grown to %d MiB.", VolumeName(v), v.SizeMiB)
	return cluster.Event{Severity: cluster.Info, Tenant: v.Tenant, Node: v.Node, Reason: "VolumeGrown", Message: message}
}
