package lostnode

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestDataThatNeverArrivedIsNotLostWithItsTarget(t *testing.T) {
	w := newWorld(t)
	i := w.instance("db", vm, func(i *cluster.Instance) { i.Generation, i.Arriving = 2, "move" })
	v := w.volume("data", i.ID, func(v *cluster.Volume) { v.Arriving = "move" })
	m := cluster.Move{ID: "move", Tenant: w.tenant, From: "source", To: w.node, Phase: cluster.MoveCommitted, Instances: []string{i.ID}, Volumes: []string{v.ID}}
	w.update(func(tx store.Tx) error {
		return state.Nodes.Put(tx, cluster.Node{ID: m.From, State: cluster.NodeReady})
	})
	w.update(func(tx store.Tx) error { return state.Moves.Put(tx, m) })
	w.update(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
	if obstacle := Obstacle(w.db.Latest(), cluster.DefaultOvercommit(), i); !strings.Contains(obstacle, "it was moving") {
		t.Errorf("the obstacle to a failover is %q", obstacle)
	}
	w.abandon(false)
	i, v = *state.Instances.Peek(w.db.Latest(), i.ID), *state.Volumes.Peek(w.db.Latest(), v.ID)
	if i.Node != m.From || !i.Bound || v.Node != m.From || v.State != cluster.VolumeAttached {
		t.Errorf("the instance is on %q, and the volume is %s on %q", i.Node, v.State, v.Node)
	}
}
