package restore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

func (w *world) snapshotRow(name string) cluster.Snapshot {
	s, _ := state.Snapshots.Find(w.db.Latest(), tenant, name)
	return s
}

// moveDatabase records a phase of a move of db and its volume from node a to node b.
func (w *world) moveDatabase(phase cluster.MovePhase) {
	i, v := w.instance("db"), w.volume("data")
	m := cluster.Move{ID: "move", Tenant: tenant, From: "a", To: "b", Phase: phase, Instances: []string{i.ID}, Volumes: []string{v.ID}}
	switch phase {
	case cluster.MoveCommitted:
		i.Node, v.Node, i.Arriving, v.Arriving = m.To, m.To, m.ID, m.ID
	case cluster.MoveDone:
		i.Arriving, v.Arriving, m.Finished = "", "", time.Now()
	}
	w.must(func(tx store.Tx) error {
		return errors.Join(state.Moves.Put(tx, m), state.Instances.Put(tx, i), state.Volumes.Put(tx, v))
	})
}

func TestSnapshotFollowsItsData(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.moveDatabase(cluster.MoveFinishing)
		w.fail(func(task.Request, bool) error { return errors.New("the source is sealed") })
		w.ok(w.snapshot(snapshot.Request{Name: "second", Instance: "db"}))
		w.pass(5)
		w.moveDatabase(cluster.MoveCommitted)
		w.pass(5)
		w.fail(nil)
		w.pass(5)
		w.expectSnapshots("first:ready", "second:pending")
		w.moveDatabase(cluster.MoveDone)
		w.pass(5)
		if s := w.snapshotRow("second"); s.State != cluster.CopyReady || s.Node != "b" {
			t.Errorf("the snapshot is %s on node %s: %s", s.State, s.Node, s.Reason)
		}
	})
}

func TestArrivingDataIsNotRolledBack(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		w.moveDatabase(cluster.MoveCommitted)
		_, err := w.rollBack("db", restore.Request{To: "nightly"})
		w.refused(err, "is moving to another node")
	})
}

func TestArrivingSnapshotIsLeftAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		arrive := func(move string) {
			s := w.snapshotRow("first")
			s.Node, s.Arriving = "b", move
			w.must(func(tx store.Tx) error { return state.Snapshots.Put(tx, s) })
		}
		arrive("move")
		w.refused(w.createFrom("clone", "first"), "snapshot first is moving")
		w.resign()
		w.lead() // both nodes are collected
		w.pass(5)
		w.expectSnapshots("first:ready")
		w.ok(w.deleteSnapshot("first"))
		w.pass(5)
		w.expectSnapshots("first:deleting")
		arrive("")
		w.pass(5)
		w.expectSnapshots()
	})
}

func TestRestoredStoreFindsAMovedSnapshot(t *testing.T) {
	for _, source := range []cluster.NodeState{cluster.NodeReady, cluster.NodeMissing} {
		inWorld(t, func(w *world) {
			w.withDatabase()
			w.resign()
			w.copies[w.snapshotRow("first").ID]["node"] = "b"
			w.setNode("a", source, false)
			w.must(func(tx store.Tx) error { return state.Unsettle(tx, "b") })
			w.lead()
			w.pass(30)
			if s := w.snapshotRow("first"); s.State != cluster.CopyReady || s.Node != "b" {
				t.Errorf("with a source that is %s, the snapshot is %s on node %s", source, s.State, s.Node)
			}
		})
	}
}
