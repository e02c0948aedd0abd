package reconciler

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestPauseSuspendsTheProbeOfTheSameRun(t *testing.T) {
	i := cluster.Instance{ID: "i", Node: "n", Generation: 1, State: cluster.Active, Desired: cluster.WantActive, Bound: true}
	i.Spec.Health = &cluster.Health{Port: 80}
	n, run := newNetwork(new(dueNetworks)), runOf(i)
	for _, paused := range []bool{true, false} {
		var result verdict
		i, result = record(i, "n", payload.InstanceReport{Instance: "i", Generation: 1, State: cluster.Active, Paused: paused}, false, time.Now())
		n.observeProbe(i)
		if p := n.probes.wanted["i"]; result != changed || p.Paused != paused || p.Run != run {
			t.Errorf("paused %t: the probe is %+v", paused, p)
		}
	}
}
