package reconciler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// TestBeliefOfNodes: a node's word on what a restored store has elsewhere counts when the node that
// the store names has none of it, while nothing is started again; whoever comes later stops its
// own.
func TestBeliefOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here := cluster.Instance{ID: "i", Kind: cluster.KindContainer, Node: "first", Generation: 1, State: cluster.Active, Desired: cluster.WantActive}
		newer := payload.InstanceReport{Instance: "i", Generation: 2, State: cluster.Active}
		host, waiting, unwanted := here, here, here
		host.Kind, waiting.Node, waiting.State, unwanted.Desired = cluster.KindCNCI, "", cluster.Pending, cluster.WantStopped
		for what, c := range map[string]struct {
			instance      cluster.Instance
			report        payload.InstanceReport
			spoken, lacks bool
			late          time.Duration
			want          belief
		}{
			"its node has not spoken":      {instance: here, report: newer, want: undecided},
			"its node has it":              {instance: here, report: newer, spoken: true, want: refuted},
			"its node has it not":          {instance: here, report: newer, spoken: true, lacks: true, want: believed},
			"too late":                     {instance: here, report: newer, spoken: true, lacks: true, late: time.Hour, want: refuted},
			"too late, and nobody spoke":   {instance: here, report: newer, late: time.Hour, want: refuted},
			"the same generation":          {instance: here, report: payload.InstanceReport{Instance: "i", Generation: 1, State: cluster.Active}, lacks: true, want: refuted},
			"gone there, too":              {instance: here, report: payload.InstanceReport{Instance: "i", Generation: 2, State: cluster.Gone}, lacks: true, want: refuted},
			"a CNCI":                       {instance: host, report: newer, spoken: true, lacks: true, want: refuted},
			"one that is not to run":       {instance: unwanted, report: newer, spoken: true, lacks: true, want: refuted},
			"one that waited for its node": {instance: waiting, report: newer, want: believed},
		} {
			r := &Reconciler{restored: true, since: time.Now().Add(-c.late), timing: Timing{NodeGrace: time.Minute}, nodes: map[string]*node{}, restoredNotes: newRestoredNotes()}
			r.absent["i"] = c.lacks
			r.node("first").spoken = c.spoken
			if got := r.believe(c.instance, "second", c.report, time.Now()); got != c.want {
				t.Errorf("%s: %d, not %d", what, got, c.want)
			}
		}
	})
}
