package usecase

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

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

// PlanRecipe returns a plan's refusal of a recipe. It is set as PlanServices is.
var PlanRecipe func(ctx context.Context, c *Controller, tenant string, recipe WorkloadRequest) error

func TestInstanceInABatchProtectsItsWorkload(t *testing.T) {
	inOffice(t, func(w *world) {
		recipe, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "own", Spec: containerSpec()})
		require.NoError(t, err)
		w.createOf("own", "mine", 1)
		recipe.Spec.Description = "edited"
		if err := PlanRecipe(w.ctx, w.c, w.tenant.ID, WorkloadRequest{Name: "own", Spec: recipe.Spec}); !errors.Is(err, cluster.ErrConflict) {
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
			if _, err := w.c.DeleteInstance(w.ctx, Operator, "db", false); !errors.Is(err, cluster.ErrConflict) {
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
