package controller

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Holdings is what there is in the cluster, counted for metrics.
type Holdings struct {
	Nodes     []cluster.Node // as they are stored, with Limit and Allocated
	Instances map[InstanceGroup]int
	// active instances that are kept from their work
	ImpairedInstances int
	UnreadyInstances  int // active instances that do not pass their health checks
	FailedExternalIPs int
	FailedVolumes     int
	StandIns          int
	Outages           int // subnets without a gateway
}

// InstanceGroup is by what instances are counted.
type InstanceGroup struct {
	Kind  cluster.Kind
	State cluster.State
}

// Holdings counts what this controller knows, also while the store does not answer.
func (c *Controller) Holdings() Holdings {
	r := c.store.Latest()
	now := Holdings{Instances: map[InstanceGroup]int{}}
	promised := map[string]cluster.Resources{}
	for i := range state.Instances.All(r) {
		now.Instances[InstanceGroup{i.Kind, i.State}]++
		promised[i.Node] = promised[i.Node].Add(i.Resources())
		if i.State == cluster.Active && i.Desired == cluster.WantActive && i.Reason != "" {
			now.ImpairedInstances++
		}
		if i.Unready() != "" {
			now.UnreadyInstances++
		}
	}
	for n := range state.Nodes.All(r) {
		n.Limit, n.Allocated = c.overcommit.Of(n.Capacity), promised[n.ID]
		now.Nodes = append(now.Nodes, n)
	}
	for e := range state.ExternalIPs.All(r) {
		if e.State == cluster.ExternalFailed {
			now.FailedExternalIPs++
		}
	}
	for range state.Volumes.By(r, state.ByState, string(cluster.VolumeFailed)) {
		now.FailedVolumes++
	}
	for subnet := range state.InFailover(r) {
		if subnet.StandIn != "" {
			now.StandIns++
		}
		if subnet.Outage != "" {
			now.Outages++
		}
	}
	return now
}
