package launcher_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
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

type processDriver struct{ *fileDriver }

func (processDriver) Kind() cluster.Kind { return cluster.KindProcess }

// A restored store may give the address of a process that is stopped and kept to another instance.
func TestStoppedProcessLosesItsPort(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	n.drivers = []driver.Driver{processDriver{n.driver}}
	n.run()
	n.ready()
	kept, other := newStart(1), newStart(1)
	for _, s := range []*payload.Start{&kept, &other} {
		s.Kind, s.Spec.Kind, s.Spec.Image, s.Spec.Command = cluster.KindProcess, cluster.KindProcess, "", []string{"true"}
	}
	runAlone := func(s *payload.Start) {
		t.Helper()
		w.send(ssntp.Start, n.id.String(), *s)
		w.becomes(s.Instance, cluster.Active)
		if ports := n.network.ports(); ports != 1 {
			t.Fatalf("the node has %d ports for one running process", ports)
		}
		w.send(ssntp.Stop, n.id.String(), payload.Stop{Instance: s.Instance, Generation: s.Generation})
		w.becomes(s.Instance, cluster.Stopped)
		s.Generation++
	}
	runAlone(&kept)
	runAlone(&other)
	n.stop()
	n.run()
	runAlone(&kept)
}
