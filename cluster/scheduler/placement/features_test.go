package placement_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// The scheduler need not know a feature itself: controller and node may both be newer.
func TestFeaturesAreKnown(t *testing.T) {
	c := newCluster()
	older, newer, request := status("host-a"), status("host-b"), want("i", 1, 1)
	older.Features, newer.Features = cluster.Features(), append(cluster.Features(), "next")
	request.Features = []cluster.Feature{cluster.FeatureOnExit, "next"}
	join(c, "a", older)
	_, failure := c.Place(request, epoch)
	if failure == nil || failure.Permanent || !cmp.Equal(failure.Refusals, []payload.Refusal{{Filter: "features", Nodes: 1}}) {
		t.Errorf("nobody knows it: %+v", failure)
	}
	join(c, "b", newer)
	if decision, failure := c.Place(request, epoch); decision.Node != "b" {
		t.Errorf("it goes to %q, %+v", decision.Node, failure)
	}
}
