package snapshot

import (
	"errors"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

func TestStagingCopiesGoWithTheirBackups(t *testing.T) {
	db := looptest.Open(t)
	var optedOut cluster.WorkloadSpec
	optedOut.Backup = new(false)
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(
			state.Repositories.Put(tx, cluster.Repository{ID: "r", Tenant: "red"}),
			state.Instances.Put(tx, cluster.Instance{ID: "instance", Tenant: "red"}),
			state.Instances.Put(tx, cluster.Instance{ID: "opted-out", Tenant: "red", Spec: optedOut}),
			state.Volumes.Put(tx, cluster.Volume{ID: "volume", Tenant: "red", Instance: "instance"}),
			state.Volumes.Put(tx, cluster.Volume{ID: "of-opted-out", Tenant: "red", Instance: "opted-out"}),
			state.Volumes.Put(tx, cluster.Volume{ID: "excluded", Tenant: "red", NoBackup: true}),
			state.Volumes.Put(tx, cluster.Volume{ID: "no-repository", Tenant: "blue"}))
	})
	want := []string{"opted-out", "of-opted-out", "excluded", "no-repository", "unknown"}
	if got := leftovers(db.Latest(), "a", task.Stock{Staged: append([]string{"instance", "volume"}, want...)}).Staged; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhatAMoveLeavesOnANode(t *testing.T) {
	db := looptest.Open(t)
	onB := func(id string, condition cluster.State) cluster.Instance {
		return cluster.Instance{ID: id, Tenant: "red", Node: "b", Bound: true, State: condition}
	}
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(
			state.Repositories.Put(tx, cluster.Repository{ID: "r", Tenant: "red"}),
			state.Moves.Put(tx, cluster.Move{ID: "m", From: "a", To: "b", Phase: cluster.MoveCommitted, Instances: []string{"moving"}}),
			state.Instances.Put(tx, onB("moving", cluster.Active)),
			state.Instances.Put(tx, onB("stopped", cluster.Stopped)),
			state.Instances.Put(tx, onB("running", cluster.Active)),
			state.Volumes.Put(tx, cluster.Volume{ID: "here", Tenant: "red", Node: "a"}),
			state.Volumes.Put(tx, cluster.Volume{ID: "moved", Tenant: "red", Node: "b"}))
	})
	got := leftovers(db.Latest(), "a", task.Stock{Instances: []string{"moving", "stopped", "running"}, Staged: []string{"here", "moved", "running"}})
	if !slices.Equal(got.Instances, []string{"running"}) || !slices.Equal(got.Staged, []string{"moved", "running"}) {
		t.Errorf("the waiting data of %q and the staging copies of %q are erased", got.Instances, got.Staged)
	}
}
