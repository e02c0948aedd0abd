package restore_test

import (
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// The evacuation begins a restore for each of two volumes, and one for the VOLUME directory.
func TestAllDataOfAnInstanceOnALostNodeIsRestoredTogether(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		lost := w.instance("db").Node
		w.must(func(tx store.Tx) error {
			n, _ := state.Nodes.Get(tx, lost)
			n.ID = "c"
			return state.Nodes.Put(tx, n)
		})
		w.setNode(lost, cluster.NodeMissing, true)
		w.mu.Lock()
		clear(w.data)
		clear(w.running)
		w.mu.Unlock()
		report, err := lostnode.Abandon(w.Context(), w.db, lost, true)
		if err != nil || len(report.Restores) != 3 || len(report.Unrestored) > 0 {
			w.Fatalf("got %+v, %v", report, err)
		}
		w.pass(10)
		w.expect("db", cluster.Active)
		for _, id := range report.Restores {
			if r := w.expectRestore(id, cluster.CopyReady, true); r.Node == lost || r.Node != w.instance("db").Node {
				w.Errorf("%s is restored on node %q", r.Target, r.Node)
			}
		}
	})
}

// A restore can choose a node for an instance that has none. The rest of its group must follow.
func TestGroupFollowsTheRestoreOfAnUnplacedMember(t *testing.T) {
	for name, c := range map[string]struct {
		volumes  []string
		together string
	}{"shared volume": {volumes: []string{"common"}}, "together": {together: "pair"}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.ok(w.createVolume("common"))
				for _, member := range []string{"left", "right"} {
					w.ok(w.createInstance(member, c.volumes...))
					w.ok(w.change(member, func(i *cluster.Instance) { i.Spec.Requirements.Together = c.together }))
				}
				w.resign()
				defer w.lead()
				r := cluster.Restore{ID: uuid.NewString(), Tenant: tenant, Instance: w.instance("right").ID, Node: "b", State: cluster.CopyRunning}
				w.must(func(tx store.Tx) error { return state.Restores.Add(tx, r) })
				w.ok(w.change("right", func(i *cluster.Instance) { i.Restoring = r.ID }))
				if got := state.CompanyOf(w.db.Latest(), w.instance("left")).Beside; got != "b" {
					w.Errorf("left goes to node %q, but the data of right is restored on b", got)
				}
				w.setNode("b", cluster.NodeMissing, true)
				if got := state.CompanyOf(w.db.Latest(), w.instance("left")).Beside; got != "" {
					w.Errorf("left goes to node %q, although b is lost", got)
				}
			})
		})
	}
}
