package reconciler

import (
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestRequestsGoOutByAgeAndName(t *testing.T) {
	of := func(name string, kind cluster.Kind, created int64) placing {
		return placing{payload.PlacementRequest{Instance: name, Kind: kind}, name, time.Unix(created, 0)}
	}
	var got []string
	for _, request := range inOrder([]placing{
		of("a", cluster.KindVM, 2), of("web-10", cluster.KindVM, 1), of("web-9", cluster.KindVM, 1), of("web-8", cluster.KindVM, 1), of("cnci", cluster.KindCNCI, 3),
	}) {
		got = append(got, request.Instance)
	}
	if want := []string{"cnci", "web-8", "web-9", "web-10", "a"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
