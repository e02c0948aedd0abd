package launcher_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// The controller gives the address of a job's finished instance to the next one.
func TestInstanceThatRunsOnceLosesItsPortWhenItEnds(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	n.run()
	n.ready()
	first, next := newStart(1), newStart(1)
	first.Spec.OnExit, next.Network = cluster.RunOnce, first.Network
	for ; first.Generation <= 2; first.Generation++ { // its job retries it
		w.send(ssntp.Start, n.id.String(), first)
		w.becomes(first.Instance, cluster.Active)
		if ports := n.network.ports(); ports != 1 {
			t.Fatalf("generation %d runs with %d ports", first.Generation, ports)
		}
		require.NoError(t, n.driver.end(first.Instance, 1, false))
		w.becomes(first.Instance, cluster.Exited)
	}
	n.stop()
	n.run()
	w.send(ssntp.Start, n.id.String(), next)
	w.becomes(next.Instance, cluster.Active)
	if ports := n.network.ports(); ports != 1 {
		t.Errorf("the node has %d ports with one address", ports)
	}
}
