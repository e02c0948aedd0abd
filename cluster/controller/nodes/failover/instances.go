package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/fair"
)

// reconnectTime is how long nodes get to reconnect after the controller has started, or has been
// cut off from most of them. They return one by one, and the last ones have not failed.
const reconnectTime = 15 * time.Second

// instancesPerTransaction keeps a transaction within the store's limits.
const instancesPerTransaction = 8

// mover fails instances over, with their volumes in Ceph.
type mover struct {
	env    loop.Env
	paused bool              // most nodes were missing in the last round
	since  time.Time         // when the loop began, or the last pause ended
	told   map[string]string // the last obstacle reported in an event, by instance id
	// alone has the time.Time at which a node, by id, was last found to be cut off from a working
	// Ceph.
	alone sync.Map
}

func newMover(env loop.Env, now time.Time) *mover {
	env.Overcommit = cmp.Or(env.Overcommit, cluster.DefaultOvercommit())
	return &mover{env: env, since: now}
}

// round fails over the instances that can move, and reports why the others cannot. It returns the
// time at which the next round is due, or the zero time.
func (m *mover) round(ctx context.Context, now time.Time) (again time.Time, err error) {
	view := m.env.Store.Latest()
	paused := state.MostNodesMissing(view)
	if m.paused && !paused {
		m.since = now
	}
	m.paused = paused
	calm := m.since.Add(m.scaled(reconnectTime))
	var due, told map[string]string // tenants and obstacles, by instance; nil in the usual round
	for _, i := range slices.AppendSeq(cutOffUsers(view), state.Stranded(view)) {
		if told == nil {
			due, told = map[string]string{}, map[string]string{}
		}
		told[i.ID] = m.told[i.ID]
		if now.Before(calm) {
			again = calm
		} else if m.needsStep(view, i) {
			due[i.ID] = i.Tenant
		}
	}
	if m.told = told; len(due) == 0 {
		return again, nil
	}
	for some := range slices.Chunk(fair.Interleave(due), instancesPerTransaction) {
		err = errors.Join(err, m.advance(ctx, some))
	}
	return again, err
}

// overdue reports whether an instance has waited long enough for its node.
func (m *mover) overdue(r store.Reader, i cluster.Instance) bool {
	if n, _ := state.Nodes.Get(r, i.Node); n.State == cluster.NodeMissing || state.EngineFailed(n) && !state.CutOffFromCeph(n) {
		return state.PastGrace(i)
	}
	found, is := m.alone.Load(i.Node)
	return is && time.Since(found.(time.Time)) < m.scaled(recoveryTime)/2
}

func (m *mover) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(m.env.TimeScale, 1) * float64(d))
}

// needsStep reports whether a stranded instance can move, or has a new obstacle.
func (m *mover) needsStep(r store.Reader, i cluster.Instance) bool {
	if !m.overdue(r, i) || !lostnode.MayFailOver(r, i) {
		return false
	}
	obstacle := lostnode.Obstacle(r, m.env.Overcommit, i)
	return obstacle == "" || obstacle != m.told[i.ID]
}

// advance fails over each of the given instances, or records an event if a new obstacle blocks it.
// It rechecks each one inside the transaction.
func (m *mover) advance(ctx context.Context, ids []string) error {
	var obstacles map[string]string
	_, err := m.env.Store.Update(ctx, func(tx store.Tx) error {
		obstacles = map[string]string{}
		for _, id := range ids {
			i, err := state.Instances.Get(tx, id)
			if err != nil || i.Node == "" || !m.needsStep(tx, i) {
				continue
			}
			if obstacles[id] = lostnode.Obstacle(tx, m.env.Overcommit, i); obstacles[id] == "" {
				err = lostnode.FailOver(tx, i)
			} else {
				message := fmt.Sprintf("Instance %s cannot restart on another node yet: %s.", i.Name, obstacles[id])
				err = state.PutEvent(tx, state.InstanceEvent(i, cluster.Warning, "FailoverBlocked", message))
			}
			if err != nil {
				return fmt.Errorf("fail over instance %s: %w", id, err)
			}
		}
		return nil
	})
	if err == nil {
		maps.Copy(m.told, obstacles)
	}
	return err
}
