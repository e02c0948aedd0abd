package service

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func hasRootDisk(spec cluster.WorkloadSpec) bool {
	return spec.Kind == cluster.KindVM && !spec.BootsFromVolume()
}

// onlyResized reports whether two volume lists differ only in size_mib, and resolve to the same
// volumes. A VM's disks are identified by size, so a VM qualifies only with a single disk.
func onlyResized(from, to cluster.WorkloadSpec) bool {
	own := slices.DeleteFunc(slices.Clone(to.Volumes), func(v cluster.VolumeSpec) bool { return !state.PerNumber(v) })
	return (to.Kind != cluster.KindVM || len(own) == 1) && slices.EqualFunc(from.Volumes, to.Volumes, func(a, b cluster.VolumeSpec) bool {
		a.SizeMiB = b.SizeMiB
		return a == b
	})
}

// growVolumes grows the existing volumes of one instance number to the current revision's sizes.
func growVolumes(tx store.Tx, s cluster.Service, number int) error {
	for k, name := range state.VolumeNames(tx, s.Tenant, state.MemberName(s, number), s.Current.Spec) {
		if name == "" {
			continue
		}
		size := s.Current.Spec.Volumes[k].SizeMiB
		v, exists := state.PeekVolume(tx, s.Tenant, name)
		if !exists || size < v.SizeMiB || size == v.SizeMiB && v.DeclaredMiB == 0 {
			continue
		}
		v, err := state.Volumes.Get(tx, v.ID)
		if err != nil {
			return err
		}
		if v.DeclaredMiB = 0; size == v.SizeMiB {
			err = state.Volumes.Put(tx, v)
		} else {
			err = state.GrowVolume(tx, &v, size)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return nil
}

// checkDiskGrows refuses to restart a VM with a larger root disk on a node that would ignore it.
func checkDiskGrows(r store.Reader, before, i cluster.Instance) error {
	if hasRootDisk(i.Spec) && i.Spec.Requirements.DiskMiB > before.Spec.Requirements.DiskMiB && i.Node != "" && !state.NodeHas(r, i.Node, cluster.FeatureResize) {
		return state.Conflictf("its node runs a version of ciao that cannot grow disks; an operator must upgrade it first")
	}
	return nil
}
