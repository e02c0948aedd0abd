package usecase

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// samples keeps the latest statistics of each node in memory.
type samples struct {
	mu     sync.Mutex
	latest map[string]cluster.NodeStatistics
}

func (s *samples) put(node string, sample cluster.NodeStatistics) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sample.Node, sample.Time = node, time.Now().UTC()
	s.latest[node] = sample
}

func (s *samples) node(node string) (cluster.NodeStatistics, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sample, ok := s.latest[node]
	return sample, ok
}

// Space returns a node's last measurement of its data; it is zero if there is none.
func (c *Controller) Space(node string) cluster.Space {
	sample, _ := c.samples.node(node)
	return sample.Space
}

// keepUnmounted adds to a node's new measurement the last one of each file system in Ceph whose
// instances have ended there. Otherwise a full volume would leave the status as soon as it had made
// its program exit.
func (c *Controller) keepUnmounted(node string, space *cluster.Space) {
	r := c.store.Latest()
	for id, last := range c.Space(node).Volumes {
		if space.Volumes[id].UsedMiB > 0 {
			continue
		}
		if v := state.Volumes.Peek(r, id); v != nil && v.CephFiles() && v.Restoring == "" && state.MeasuredOn(r, *v) == node {
			if space.Volumes == nil {
				space.Volumes = map[string]cluster.DataUse{}
			}
			space.Volumes[id] = last
		}
	}
}

// correctSizes tells a node which directory volumes have grown since their instances started, so
// that it does not treat them as outgrown. If the message is lost, the next sample triggers
// another.
func (c *Controller) correctSizes(ctx context.Context, node string, space cluster.Space) {
	for id, use := range space.Volumes {
		v := state.Volumes.Peek(c.store.Latest(), id)
		if v != nil && v.Node == node && v.Content == cluster.ContentFiles && use.SizeMiB > 0 && use.SizeMiB < v.SizeMiB {
			ended, cancel := context.WithCancel(ctx)
			cancel() // so that a full queue does not block
			_ = c.command(ended, ssntp.Volume, node, payload.VolumeOrder{Volume: payload.Volume{ID: id, SizeMiB: v.SizeMiB, Made: true}, Resized: true})
		}
	}
}
