package apiserver_test

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// The way of a start, which its node reports by the real scheduler, is read by whose instance it
// is, and by nobody else.
func TestTracesOfAnInstance(t *testing.T) {
	a := apiservertest.NewCluster(t)
	blue := running(t, a)
	var found []api.Trace
	a.Until("the start's way is known", func() bool {
		var err error
		if found, err = blue.Traces(t.Context(), "web"); err != nil {
			t.Fatal(err)
		}
		return len(found) > 0
	})
	start := found[0]
	if len(found) != 1 || start.Command != "Start" || start.Generation != 1 {
		t.Errorf("the traces are %+v, expected the one of the start", found)
	}
	var names []string
	for i, hop := range start.Hops {
		names = append(names, hop.Name)
		if hop.Received.IsZero() || hop.Sent.IsZero() != (i == len(start.Hops)-1) {
			t.Errorf("hop %d is %+v", i, hop)
		}
	}
	if len(names) != 3 || names[0] != "controller" || names[1] != "scheduler" {
		t.Errorf("the way is %v, expected controller, scheduler and a node", names)
	}
	instance, err := blue.Instance(t.Context(), "web")
	if err != nil {
		t.Fatal(err)
	}
	if byID, err := a.Client(a.Operator()).Traces(t.Context(), instance.ID); err != nil || len(byID) != 1 {
		t.Errorf("the operator sees %+v, %v", byID, err)
	}
	for _, ref := range []string{"web", instance.ID} {
		if seen, err := a.Client(a.Tenant(apiservertest.Green)).Traces(t.Context(), ref); !errors.Is(err, cluster.ErrNotFound) || len(seen) > 0 {
			t.Errorf("another tenant sees of %s: %+v, %v", ref, seen, err)
		}
	}
}
