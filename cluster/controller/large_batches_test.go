package controller

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// firstStates creates 100 instances in a subnet whose CNCI runs, waits until all are active, and
// counts the states in which they were first stored.
func (w *world) firstStates(prepare func()) map[cluster.State]int {
	w.create(1, "first")
	w.untilState(cluster.Active, 1)
	w.fake.with(prepare)
	commits := w.db.Watch(w.ctx, store.WatchOptions{After: reader(w).Revision()})
	w.create(100, "many")
	w.untilState(cluster.Active, 101)
	states := map[cluster.State]int{}
	for commit := range commits {
		for row := range state.Instances.Changes(commit) {
			if row.Old.ID == "" {
				states[row.New.State]++
			}
		}
		if states[cluster.Pending]+states[cluster.Scheduled] == 100 {
			break
		}
	}
	return states
}

func TestLargeBatchIsPlacedBeforeItIsStored(t *testing.T) {
	inWorld(t, func(w *world) {
		refusals := 3
		states := w.firstStates(func() {
			w.fake.refuse = func(payload.PlacementRequest) *payload.PlacementFailure {
				if refusals--; refusals < 0 {
					return nil
				}
				return &payload.PlacementFailure{Reason: "no node has room"}
			}
		})
		if states[cluster.Scheduled] != 97 {
			t.Errorf("first states are %v, want only the 3 refused ones pending", states)
		}
		if n := w.eventsSaying("Placed", "Instance many-"); n != 100 {
			t.Errorf("%d events say where an instance was placed, want 100", n)
		}
	})
}

func TestLargeBatchIsStoredWhenTheSchedulersAnswerIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		dropped := false
		states := w.firstStates(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				lose := f.Operand == ssntp.Placed && !dropped
				dropped = dropped || lose
				return lose
			}
		})
		if states[cluster.Pending] != 100 {
			t.Errorf("first states are %v, want all pending", states)
		}
	})
}

func TestLargeBatchSurvivesACrashBetweenPlacingAndStoring(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(1, "first")
		w.untilState(cluster.Active, 1)
		placed := make(chan struct{}, 1)
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Placed {
					placed <- struct{}{}
					w.fake.drop = nil
				}
				return f.Operand == ssntp.Placed
			}
		})
		w.create(100, "many")
		<-placed
		if stored := len(slices.Collect(state.Instances.All(reader(w)))); stored > 2 {
			t.Fatalf("%d instances were stored before the crash, want only the first and its CNCI", stored)
		}
		w.restart()
		w.untilState(cluster.Active, 101)
	})
}

func TestLargeRequestsDelayOnlyTheirTenantsLargeOnes(t *testing.T) {
	inOffice(t, func(w *world) {
		other, begun := w.addTenant("blue"), time.Now()
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() { w.createFor(w.tenant, 100) })
		}
		synctest.Wait()
		w.create(unpacedCount, "small")
		w.createFor(other, 1000)
		if waited := time.Since(begun); waited != 0 {
			t.Errorf("a small request and another tenant's large one waited %s", waited)
		}
		requests.Wait()
		if waited, want := time.Since(begun), 9*(timePerRequest+100*timePerInstance); waited != want {
			t.Errorf("the tenth large request waited %s, want %s", waited, want)
		}
	})
}

func TestInstanceInABatchProtectsItsWorkload(t *testing.T) {
	inOffice(t, func(w *world) {
		recipe, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "own", Spec: containerSpec()})
		if err != nil {
			t.Fatal(err)
		}
		w.createOf("own", "mine", 1)
		recipe.Spec.Description = "edited"
		if err := CheckRecipe(reader(w), "service new", recipe); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("replacing the workload: %v", err)
		}
	})
}

func TestNameIsAmbiguousBeforeItsInstanceIsStored(t *testing.T) {
	inOffice(t, func(w *world) {
		red := w.create(1, "db")[0]
		w.tenant = w.addTenant("blue")
		blue := w.create(1, "db")[0]
		check := func(when string) {
			if _, err := w.c.DeleteInstance(w.ctx, Operator, "db"); !errors.Is(err, cluster.ErrConflict) {
				t.Errorf("%s: deleting by name returned %v, want a conflict", when, err)
			}
			for _, want := range []cluster.Instance{red, blue} {
				got, err := w.c.Instance(w.ctx, Operator, want.Tenant+"/db")
				if err != nil || got.ID != want.ID || got.Desired != cluster.WantActive {
					t.Errorf("%s: lookup returned ID %s, desired state %s, error %v; want ID %s, active", when, got.ID, got.Desired, err, want.ID)
				}
			}
		}
		check("both instances in batches")
		require.NoError(t, w.c.unfoldAll(w.ctx, red.Tenant))
		check("one instance in a batch")
	})
}
