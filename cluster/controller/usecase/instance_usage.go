package usecase

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// InstanceUsage is what an active instance uses.
type InstanceUsage struct {
	Instance cluster.Instance
	Sample   cluster.InstanceStatistics
	Time     time.Time // of the sample
}

// InstanceUsages lists what the active instances of a scope use, in order of ids, without those
// that have no sample yet.
func (c *Controller) InstanceUsages(ctx context.Context, scope string, p Page) ([]InstanceUsage, string, error) {
	sampled := c.samples.byInstance()
	return listed(ctx, c, p, func(u InstanceUsage) string { return u.Instance.ID }, func(r store.Reader) (list []InstanceUsage) {
		for instance := range visible(r, scope) {
			usage, found := sampled[placed{instance.Node, instance.ID}]
			if found && instance.State == cluster.Active {
				usage.Instance = instance
				list = append(list, usage)
			}
		}
		return list
	})
}

// placed is an instance on a node. Samples from other nodes do not count.
type placed struct{ node, instance string }

// byInstance is the latest sample of each instance. Only the key says which instance it is.
func (s *samples) byInstance() map[placed]InstanceUsage {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[placed]InstanceUsage{}
	for node, latest := range s.latest {
		for _, sample := range latest.Instances {
			all[placed{node, sample.Instance}] = InstanceUsage{Sample: sample, Time: latest.Time}
		}
	}
	return all
}
