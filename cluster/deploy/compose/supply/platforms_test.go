package supply

import (
	"os"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestBuildsFollowTheNodes(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	write(t, f.engine+"/native", "arm64\n")
	join := func(a cluster.Architecture) {
		f.api.Change(func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: uuid.NewString(), Architecture: a, Roles: []cluster.NodeRole{cluster.Compute}, Kinds: []cluster.Kind{cluster.KindContainer}})
		})
	}
	// up fails unless it builds for that architecture. It returns the workload's requirement.
	up := func(platform cluster.Architecture, options Options, built string, changes ...string) cluster.Architecture {
		t.Helper()
		write(t, f.engine+"/next", inspected(built, built, "1"))
		write(t, f.engine+"/archive", string(archivetest.Docker(t, archivetest.Image{Architecture: built, Layers: [][]byte{archivetest.Files{}.Tar(t)}})))
		p := f.built()
		if platform != "" {
			p.Platforms = []compose.Platform{{Service: "web", Workload: "w0", Architecture: platform}}
		}
		f.up(p, options, changes...)
		return p.Files.Workloads[0].Spec.Requirements.Architecture
	}
	join(cluster.AMD64)
	require.NoError(t, os.Remove(f.engine+"/next"))
	f.refuses(f.built(), Options{}, "qemu-user-static")
	if up("arm64", Options{}, "amd64", "shop-web created")+up("amd64", Options{}, "amd64") != "" || !strings.Contains(f.said.String(), "no node is arm64") {
		t.Errorf("platform has changed a workload without need, or has no note: %s", &f.said)
	}
	join(cluster.ARM64)
	join(cluster.ARM64)
	up("", Options{Build: true}, "amd64") // it stays with its data
	require.NoError(t, f.c.DeleteImage(t.Context(), "shop-web"))
	up("", Options{}, "arm64", "shop-web created") // as most nodes are
	if required := up("amd64", Options{}, "amd64", "shop-web changed"); required != cluster.AMD64 {
		t.Errorf("the workload requires %q", required)
	}
}
