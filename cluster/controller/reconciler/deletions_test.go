package reconciler

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	copies "github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestWhatNodesAreToldToKeep(t *testing.T) {
	db, day := openRows(t, memstore.New()), retention(24*time.Hour)
	looptest.Write(t, db, func(tx store.Tx) (err error) {
		for _, i := range []cluster.Instance{{ID: "plain"}, {ID: "purged", Purge: true}, {ID: "of-job", Job: "j"}, {ID: "unreplaced", State: cluster.Stopped}} {
			i.Kind = cluster.KindContainer
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
		return err
	})
	for id, want := range map[string]retention{"plain": day, "unknown": day, "purged": 0, "of-job": 0} {
		if got := day.ofInstance(db.Latest(), "", id).Period(); got != time.Duration(want) || !retention(0).ofInstance(db.Latest(), "", id).Purge {
			t.Errorf("%s is kept for %s", id, got)
		}
	}
	if got := day.ofInstance(db.Latest(), "lost", "unreplaced").Period(); got != 30*24*time.Hour {
		t.Errorf("the only copy is kept for %s", got)
	}
	if day.keeps(cluster.Volume{Ephemeral: true}) || day.keeps(cluster.Volume{Purge: true}) || !day.keeps(cluster.Volume{}) {
		t.Error("the wrong volumes are kept")
	}
}

// A volume is deleted while its node is lost. The node returns, keeps it, and later needs the room.
func TestDeletionOnALostNode(t *testing.T) {
	db, day := openRows(t, memstore.New()), retention(24*time.Hour)
	change := func(change func(store.Tx) error) {
		t.Helper()
		looptest.Write(t, db, change)
	}
	v := cluster.Volume{ID: uuid.NewString(), Name: "data", Tenant: uuid.NewString(), Node: "lost", Made: true}
	onOldNode := cluster.Volume{ID: uuid.NewString(), Tenant: v.Tenant, Node: "old", Made: true}
	change(func(tx store.Tx) error {
		return errors.Join(state.Tenants.Put(tx, cluster.Tenant{ID: v.Tenant, Name: "blue"}),
			state.Nodes.Put(tx, cluster.Node{ID: "lost", Features: cluster.Features()}), state.Nodes.Put(tx, cluster.Node{ID: "old"}))
	})
	change(func(tx store.Tx) error {
		return errors.Join(day.recordUnreported(tx, v), day.recordUnreported(tx, onOldNode))
	})
	order := day.strayOrder(db.Latest(), "lost", v.ID)
	change(func(tx store.Tx) error {
		return day.recordStray(tx, "lost", payload.VolumeReport{Volume: v.ID, Kept: order.Deletion})
	})
	if view := db.Latest(); order.Disposal.Purge || !state.Deletions.Has(view, order.Deletion) || state.Deletions.Len(view) != 1 {
		t.Fatalf("the order is %+v, and there are %d deletions", order, state.Deletions.Len(view))
	}
	for _, node := range []string{"another", "lost"} {
		for _, e := range forgetEvicted(db.Latest(), node, []string{order.Deletion, "unknown"}) {
			change(func(tx store.Tx) error { _, err := e.apply(tx); return err })
		}
		if kept := state.Deletions.Has(db.Latest(), order.Deletion); kept != (node == "another") {
			t.Errorf("after node %s has evicted it, it is kept: %t", node, kept)
		}
	}
}

func TestVolumeThatItsNodeHasNotKeptGetsAnEvent(t *testing.T) {
	for _, test := range []struct {
		volume cluster.Volume
		events int
	}{{cluster.Volume{Made: true}, 1}, {cluster.Volume{}, 0}, {cluster.Volume{Made: true, Purge: true}, 0}} {
		db := openRows(t, memstore.New())
		looptest.Write(t, db, func(tx store.Tx) error {
			err := state.Nodes.Put(tx, cluster.Node{ID: "full", Features: cluster.Features()})
			return errors.Join(err, retention(time.Hour).recordVolume(tx, "", test.volume, "full"))
		})
		if got := state.Events.Len(db.Latest()); got != test.events {
			t.Errorf("%+v: got %d events", test.volume, got)
		}
	}
}

// The instance has started empty on another node, so its backup lacks the returned node's data.
func TestBackupDoesNotShortenTheRetentionOfAReturnedCopy(t *testing.T) {
	db := openRows(t, memstore.New())
	i := cluster.Instance{ID: uuid.NewString(), Kind: cluster.KindVM, Node: "new", State: cluster.Active}
	b := cluster.Backup{ID: uuid.NewString(), State: cluster.CopyReady, Subject: cluster.Subject{Instance: &i}, Parts: []cluster.Part{{Role: cluster.PartRootDisk}}}
	looptest.Write(t, db, func(tx store.Tx) error { return errors.Join(state.Instances.Put(tx, i), state.Backups.Put(tx, b)) })
	if got := retention(0).ofInstance(db.Latest(), "returned", i.ID).Period(); got != copies.KeepUnreplaced {
		t.Errorf("kept for %s, want %s", got, copies.KeepUnreplaced)
	}
}

// An instance is placed back on its lost node before that node has reported the old copy.
func TestOldCopyOfAnInstanceIsDeletedForItsRestore(t *testing.T) {
	db := openRows(t, memstore.New())
	i := cluster.Instance{ID: uuid.NewString(), Kind: cluster.KindVM, Node: "back", State: cluster.Scheduled, Generation: 2, Restoring: "r"}
	for _, bound := range []bool{false, true} {
		i.Bound = bound
		looptest.Write(t, db, func(tx store.Tx) error {
			return errors.Join(state.Instances.Put(tx, i), state.Restores.Put(tx, cluster.Restore{ID: "r"}))
		})
		kept := retention(0).ofInstance(db.Latest(), "back", i.ID).Period()
		if old := supersededByRestore(db.Latest(), i, "back"); old == bound || old != (kept > cluster.DefaultKeepDeleted) {
			t.Errorf("bound %t: superseded %t, kept for %s", bound, old, kept)
		}
	}
}

func TestOnlyCopiesOnAFormerNodeAreSuperseded(t *testing.T) {
	db, day := openRows(t, memstore.New()), retention(24*time.Hour)
	v := cluster.Volume{ID: uuid.NewString(), Tenant: uuid.NewString(), Node: "new", Made: true}
	i := cluster.Instance{ID: uuid.NewString(), Tenant: v.Tenant, Kind: cluster.KindVM, Node: "new"}
	looptest.Write(t, db, func(tx store.Tx) error {
		err := errors.Join(state.Tenants.Put(tx, cluster.Tenant{ID: v.Tenant, Name: "blue"}), state.Volumes.Put(tx, v), state.Instances.Put(tx, i))
		for _, node := range []string{"new", "returned"} {
			kept := &payload.Kept{Deletion: uuid.NewString(), Parts: []payload.KeptPart{{ID: "root"}}}
			err = errors.Join(err,
				day.recordStray(tx, node, payload.VolumeReport{Volume: v.ID, Kept: uuid.NewString()}),
				day.recordInstance(tx, node, payload.InstanceReport{Instance: i.ID, Kept: kept}))
		}
		return err
	})
	for d := range state.Deletions.All(db.Latest()) {
		if d.Superseded != (d.Node == "returned") {
			t.Errorf("the deletion is %+v", d)
		}
	}
	if n := state.Deletions.Len(db.Latest()); n != 4 {
		t.Errorf("there are %d deletions", n)
	}
}

func TestTenantIsToldOfDataThatWasNotKept(t *testing.T) {
	db := openRows(t, memstore.New())
	i := cluster.Instance{ID: uuid.NewString(), Tenant: uuid.NewString(), Kind: cluster.KindVM, Node: "full"}
	looptest.Write(t, db, func(tx store.Tx) error {
		report := payload.InstanceReport{Instance: i.ID, Kept: &payload.Kept{Deletion: uuid.NewString()}}
		return errors.Join(state.Tenants.Put(tx, cluster.Tenant{ID: i.Tenant, Name: "blue"}), state.Instances.Put(tx, i),
			retention(time.Hour).recordInstance(tx, i.Node, report))
	})
	events := slices.Collect(state.Events.All(db.Latest()))
	if len(events) != 1 || events[0].Reason != "DataPurged" || events[0].Tenant != i.Tenant || state.Deletions.Len(db.Latest()) != 0 {
		t.Errorf("got %+v, want one warning and no deletion", events)
	}
}
