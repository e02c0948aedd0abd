package restore_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/recovery"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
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
		report, err := recovery.Abandon(w.Context(), w.db, lost, true)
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
