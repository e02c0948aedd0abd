package state

import (
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

var stranded = flag("stranded", func(i cluster.Instance) bool {
	return i.State == cluster.Missing && i.Desired == cluster.WantActive && i.Spec.Restart == cluster.RestartAnyNode
})

// Stranded yields the missing VMs with `restart: any-node` that should be running.
func Stranded(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, stranded)
}

// CheckRestart refuses `restart: any-node` in a cluster without Ceph. The error is of type
// cluster.Problems.
func (s Site) CheckRestart(spec cluster.WorkloadSpec) error {
	var problems cluster.Problems
	problems.AddIf(spec.Restart == cluster.RestartAnyNode && spec.Kind == cluster.KindVM && s.Disks != cluster.StorageCeph, "restart",
		"any-node needs all disks in Ceph, and this cluster has no Ceph; "+
			"omit it, or set storage.ceph in the cluster file of the controller and of the compute nodes")
	return problems.Err()
}

// pins reports whether a volume would tie a VM with `restart: any-node` to one node.
func (s Site) pins(v cluster.Volume, spec cluster.WorkloadSpec) bool {
	v.Content = cluster.ContentFor(spec.Kind)
	s.DecideStorage(&v)
	return spec.Restart == cluster.RestartAnyNode && !v.Shared()
}
