package usecase

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// The deletion takes several transactions, and its one event counts all that they deleted.
func TestDeletedTenantLeavesAnEvent(t *testing.T) {
	inWorld(t, func(w *world) {
		for n := range 60 {
			if _, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: fmt.Sprint("w", n), Spec: containerSpec()}); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.c.DeleteTenant(w.ctx, "red"); err != nil {
			t.Fatal(err)
		}
		events, _, err := w.c.Events(w.ctx, Operator, EventFilter{})
		events = slices.DeleteFunc(events, func(e cluster.Event) bool { return e.Reason != "TenantDeleted" })
		if err != nil || len(events) != 1 || events[0].Message != "Tenant red was deleted, with 60 workloads." {
			t.Errorf("events: %+v, %v", events, err)
		}
	})
}
