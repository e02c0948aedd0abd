package failover

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// A node whose mounts hang cannot tell whether it is cut off, or Ceph is down. What other nodes
// have last reported does not tell either, because they notice an outage, and its end, at different
// times. So they are asked.

const (
	// recoveryTime is how long a node gets to reach Ceph after another one has.
	recoveryTime = 10 * time.Second
	// probeLimit must exceed the timeout of the probe on a node, which time_scale also extends.
	probeLimit = 30 * time.Second
	// maxWitnesses bounds the nodes that are asked at a time.
	maxWitnesses = 3
)

// cutOffUsers returns the instances that want to leave a node which is cut off from Ceph.
func cutOffUsers(r store.Reader) (users []cluster.Instance) {
	for n := range state.FaultyNodes(r) {
		if !state.CutOffFromCeph(n) {
			continue
		}
		for i := range state.Instances.By(r, state.ByNode, n.ID) {
			if lostnode.MayFailOver(r, i) {
				users = append(users, i)
			}
		}
	}
	return users
}

// watchStorage keeps examining the nodes of such instances. The end of a fault cancels that.
func (m *mover) watchStorage(workers *loop.Workers) {
	if m.env.Tasks == nil {
		return
	}
	for _, i := range cutOffUsers(m.env.Store.Latest()) {
		workers.Keep(i.Node, func(ctx context.Context) error {
			if m.isAlone(ctx, i.Node) {
				m.alone.Store(i.Node, time.Now())
			} else {
				loop.Sleep(ctx, m.scaled(recoveryTime)/2)
			}
			return nil
		})
	}
}

// isAlone reports whether a node fails to reach Ceph for recoveryTime, although other nodes reach
// it before and after that.
func (m *mover) isAlone(ctx context.Context, node string) bool {
	if !m.anyReaches(ctx, m.witnesses()...) {
		return false
	}
	chance, cancel := context.WithTimeout(ctx, m.scaled(recoveryTime))
	defer cancel()
	if m.anyReaches(chance, node) {
		return false
	}
	<-chance.Done()
	return m.anyReaches(ctx, m.witnesses()...) && ctx.Err() == nil
}

// witnesses returns the ids of a few nodes that claim to reach Ceph.
func (m *mover) witnesses() (ids []string) {
	for n := range state.Nodes.All(m.env.Store.Latest()) {
		able := n.Reaches(cluster.StorageCeph) && slices.Contains(n.Features, cluster.FeatureCephFiles)
		if able && n.State != cluster.NodeMissing && !state.CutOffFromCeph(n) && len(ids) < maxWitnesses {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// anyReaches has nodes probe Ceph at the same time, and reports whether one of them reaches it.
func (m *mover) anyReaches(ctx context.Context, nodes ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, max(probeLimit, m.scaled(probeLimit)))
	defer cancel()
	var probes sync.WaitGroup
	var reached atomic.Bool
	for _, node := range nodes {
		probes.Go(func() {
			if _, err := m.env.Tasks(ctx, node, task.Request{ProbeStorage: true}, nil); err == nil {
				reached.Store(true)
				cancel()
			}
		})
	}
	probes.Wait()
	return reached.Load()
}
