package state

import (
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var stranded = flag("stranded", func(i cluster.Instance) bool {
	return (i.Spec.Restart == cluster.RestartAnyNode || i.Kind != cluster.KindVM && len(i.Spec.Volumes) > 0) && PastGrace(i)
})

// AwaitsNode is the reason of a pending or deleting instance whose node has been disconnected for
// the grace period. Those states cannot change to missing.
func AwaitsNode(i cluster.Instance) string {
	if i.State == cluster.Pending {
		return "node " + i.Node + " is not connected; the instance leaves it when the node is back"
	}
	return "node " + i.Node + " is not connected; the instance is deleted when the node is back"
}

// PastGrace reports whether an instance has waited for its node for the grace period.
func PastGrace(i cluster.Instance) bool {
	leaving := i.State == cluster.Pending || i.State == cluster.Deleting
	return i.State == cluster.Missing || leaving && i.Node != "" && i.Reason != "" && i.Reason == AwaitsNode(i)
}

// Stranded yields the instances that are past the grace period, and whose workloads may allow a
// failover.
func Stranded(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, stranded)
}

// CheckRestart refuses `restart: any-node` in a cluster without Ceph. The error is of type
// cluster.Problems.
func (s Site) CheckRestart(spec cluster.WorkloadSpec) error {
	var problems cluster.Problems
	problems.AddIf(spec.Restart == cluster.RestartAnyNode && s.Disks != cluster.StorageCeph, "restart",
		"any-node needs all volumes in Ceph, and this cluster has no Ceph; "+
			"omit it, or set storage.ceph in the cluster file of the controller and of the compute nodes")
	return problems.Err()
}

// pins reports whether a volume would tie an instance with `restart: any-node` to one node.
func (s Site) pins(v cluster.Volume, spec cluster.WorkloadSpec) bool {
	v.Content = cluster.ContentFor(spec.Kind)
	s.forWorkload(spec).DecideStorage(&v)
	return spec.Restart == cluster.RestartAnyNode && !v.Shared() && !Scratch(v)
}

// forWorkload returns the site with the defaults of a workload: `restart: any-node` asks for Ceph.
func (s Site) forWorkload(spec cluster.WorkloadSpec) Site {
	if spec.Restart == cluster.RestartAnyNode {
		s.Filesystems = s.Disks
	}
	return s
}
