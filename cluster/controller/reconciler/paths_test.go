package reconciler

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// What changed of many subnets at once goes in one message, if a frame holds it.
func TestPathsOfManySubnetsShareAMessage(t *testing.T) {
	r := &Reconciler{}
	news := map[string][]payload.SubnetPaths{
		"one":  {{ID: "a"}, {ID: "b"}},
		"many": {{ID: "c", Neighbours: make([]payload.Neighbour, 9000)}, {ID: "d", Gone: make([]string, 9000)}, {ID: "e"}},
		"huge": {{ID: "f", Neighbours: make([]payload.Neighbour, 2*maxLocationsPerConfigure)}},
	}
	r.tellPaths(news)
	told := map[string][]int{}
	for _, o := range r.orders {
		told[o.destination] = append(told[o.destination], len(o.body.(payload.Configure).Subnets))
	}
	if diff := gocmp.Diff(map[string][]int{"one": {2}, "many": {1, 2}, "huge": {1}}, told); diff != "" {
		t.Errorf("subnets of each message (-want +got):\n%s", diff)
	}
}
