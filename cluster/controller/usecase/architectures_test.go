package usecase

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

// The fake scheduler knows nothing of architectures, like an older one.
func TestEvacuationToAnotherArchitectureNeedsProof(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(1, "plain")
		w.untilState(cluster.Active, 1)
		x86, arm := w.fake.order[0], w.fake.addNode(2)
		w.fake.with(func() { w.fake.nodes[arm].architecture = cluster.ARM64 })
		w.install(arm, "")
		w.require("x86", func(r *cluster.Requirements) { r.Architecture = cluster.AMD64 })
		w.createOf("x86", "tied", 1)
		w.untilState(cluster.Active, 2)

		w.evacuate(x86, false)
		time.Sleep(time.Minute)
		n, _ := w.c.Node(w.ctx, x86)
		if why := fmt.Sprint(n.Staying); !strings.Contains(why, "`ciao move` checks") || !strings.Contains(why, "1 of another architecture") {
			t.Fatalf("what stays: %s", why)
		}
		w.create(1, "proof")
		w.until("the image has run on arm64", func() bool { return w.instance("plain").Architecture == cluster.ARM64 })
	})
}

func TestDataInCephKeepsItsArchitecture(t *testing.T) {
	inWorld(t, func(w *world) {
		w.disks = cluster.StorageCeph
		w.restart()
		arm := w.fake.order[0]
		w.fake.with(func() { w.fake.nodes[arm].architecture = cluster.ARM64 })
		w.install(arm, "")
		_, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Name: "data", SizeMiB: 1024, Storage: cluster.StorageCeph})
		require.NoError(t, err)
		require.NoError(t, w.createSharers("first", 1, "data"))
		w.untilState(cluster.Active, 1)
		_, err = w.c.DeleteInstance(w.ctx, w.tenant.ID, "first", false)
		require.NoError(t, err)
		w.untilGone()

		w.readyNode(2)
		w.refuseWhere(false, func(r payload.PlacementRequest) bool { return r.Architecture == cluster.ARM64 }) // it is full
		require.NoError(t, w.createSharers("second", 1, "data"))
		time.Sleep(20 * time.Second)
		if i := w.instance("second"); i.Node != "" {
			t.Errorf("the next user of the data did not wait for room on arm64: %+v", i)
		}
	})
}
