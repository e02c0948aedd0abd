package drain

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// Whole evacuations are tested in package usecase. These are the moments that they rarely hit.
func TestPlan(t *testing.T) {
	lose := func(m *member) { m.Node, m.node, m.State = "", cluster.Node{}, cluster.Pending }
	for name, c := range map[string]struct {
		change                func(original, next *member)
		original, replacement step
	}{
		"the replacement is active":    {func(_, _ *member) {}, retire, wait},
		"the replacement is starting":  {func(_, next *member) { next.State = cluster.Starting }, wait, wait},
		"the replacement is not ready": {func(_, next *member) { next.Spec.Health = &cluster.Health{Port: 80} }, wait, wait},
		"neither is ready": {func(original, next *member) {
			next.Spec.Health = &cluster.Health{Port: 80}
			original.Spec.Health = next.Spec.Health
		}, retire, wait},
		"a volume was attached": {func(original, _ *member) { original.hasVolumes = true }, wait, dismiss},
		"the node is silent": {func(original, _ *member) {
			original.State, original.node.State = cluster.Missing, cluster.NodeMissing
		}, wait, wait},
		"the node was lost": {func(original, _ *member) { lose(original) }, retire, wait},
		"the node was lost too early": {func(original, next *member) {
			lose(original)
			next.State = cluster.Starting
		}, wait, dismiss},
		"the node was lost, and the original stopped": {func(original, _ *member) {
			lose(original)
			original.Desired = cluster.WantStopped
		}, wait, dismiss},
		"the original has exited": {func(original, _ *member) { original.State = cluster.Exited }, wait, dismiss},
	} {
		t.Run(name, func(t *testing.T) {
			running := cluster.Instance{State: cluster.Active, Desired: cluster.WantActive, Spec: cluster.WorkloadSpec{Drain: cluster.StartFirst}}
			original, next := member{Instance: running}, member{Instance: running}
			original.ID, original.Replacement, original.Node = "old", "new", "a"
			original.node = cluster.Node{Evacuated: true, State: cluster.NodeMaintenance}
			next.ID, next.Replaces, next.Node = "new", "old", "b"
			c.change(&original, &next)
			if got := plan(situation{member: original, replacement: &next.Instance}); got != c.original {
				t.Errorf("the original: step %d, want %d", got, c.original)
			}
			if got := plan(situation{member: next, original: &original}); got != c.replacement {
				t.Errorf("the replacement: step %d, want %d", got, c.replacement)
			}
		})
	}
}
