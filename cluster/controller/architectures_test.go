package controller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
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
