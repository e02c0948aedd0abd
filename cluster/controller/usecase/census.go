package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Census counts the cluster's resources, for metrics.
type Census struct {
	Nodes     []cluster.Node // as they are stored, with Limit and Allocated
	Instances map[InstanceGroup]int
	// active instances that are kept from their work
	ImpairedInstances int
	UnreadyInstances  int // active instances that do not pass their health checks
	FailedExternalIPs int
	FailedVolumes     int
	StandIns          int
	Outages           int // subnets without a gateway
	// Jobs are counted by the state of their last run, which is empty before the first. Neither
	// they nor FailedRuns include temporary jobs.
	Jobs       map[cluster.RunState]int
	FailedRuns int // that have finished within the last hour, and are kept
}

// InstanceGroup is by what instances are counted.
type InstanceGroup struct {
	Kind  cluster.Kind
	State cluster.State
}

// Census counts what this controller knows, also while the store does not answer.
func (c *Controller) Census() Census {
	r := c.store.Latest()
	now := Census{Instances: map[InstanceGroup]int{}}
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
	now.Jobs, now.FailedRuns = countJobs(r)
	return now
}

func countJobs(r store.Reader) (jobs map[cluster.RunState]int, failed int) {
	jobs = map[cluster.RunState]int{"": 0, cluster.RunRunning: 0, cluster.RunSucceeded: 0, cluster.RunFailed: 0, cluster.RunStopped: 0}
	for j := range state.Jobs.All(r) {
		if j.Lease > 0 {
			continue
		}
		last, _ := j.LastRun()
		jobs[last.State]++
		for _, run := range j.Runs {
			if run.State == cluster.RunFailed && time.Since(run.Finished) < time.Hour {
				failed++
			}
		}
	}
	return jobs, failed
}
