package apiserver

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func TestLocalDataOfContainers(t *testing.T) {
	for reported, want := range map[cluster.ImageVolumes]string{cluster.HasImageVolumes: api.LocalImageVolumes, cluster.NoImageVolumes: "", "": api.LocalUnreported} {
		i := cluster.Instance{Kind: cluster.KindContainer, Node: "n", Bound: true, ImageVolumes: reported}
		i.Spec.Drain = cluster.StartFirst // a deletion loses the data all the same
		if got := localDataOf(i); got != want {
			t.Errorf("%q: got %q, want %q", reported, got, want)
		}
	}
}
