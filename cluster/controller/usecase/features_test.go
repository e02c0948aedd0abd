package usecase

import (
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// install restarts a node with a version that lacks a feature, or none.
func (w *world) install(node string, lacks cluster.Feature) {
	w.fake.disconnect(node)
	w.fake.with(func() { w.fake.nodes[node].lacks = lacks })
	w.fake.reconnect(node)
	w.until("the node is back", func() bool {
		n, err := w.c.Node(w.ctx, node)
		return err == nil && n.State == cluster.NodeReady && cluster.Lacking(n.Features, cluster.Features()) == lacks
	})
}

// TestStartsGoWhereTheyAreKnown has a scheduler that knows nothing of features, like an older one.
func TestStartsGoWhereTheyAreKnown(t *testing.T) {
	for feature, use := range map[cluster.Feature]func(*cluster.WorkloadSpec){
		cluster.FeatureDNS:           func(s *cluster.WorkloadSpec) { s.DNS = []string{"192.0.2.1"} },
		cluster.FeatureTerminal:      func(s *cluster.WorkloadSpec) { s.TTY = true },
		cluster.FeatureEntrypoint:    func(s *cluster.WorkloadSpec) { s.Entrypoint = []string{"env"} },
		cluster.FeatureOnExit:        func(s *cluster.WorkloadSpec) { s.OnExit = cluster.RestartAlways },
		cluster.FeatureNewPrivileges: func(s *cluster.WorkloadSpec) { s.NewPrivileges = true },
		cluster.FeatureInit:          func(s *cluster.WorkloadSpec) { s.Init = true },
		cluster.FeatureStopSignal:    func(s *cluster.WorkloadSpec) { s.StopSignal = "SIGINT" },
		cluster.FeatureContainerUser: func(s *cluster.WorkloadSpec) { s.User = "70" },
		cluster.FeatureIPv4Only:      func(s *cluster.WorkloadSpec) { s.IPv4Only = true },
	} {
		t.Run(string(feature), func(t *testing.T) {
			inWorld(t, func(w *world) {
				older, newer := w.fake.order[0], w.fake.addNode(2)
				w.install(older, feature)
				spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox"}
				use(&spec)
				_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "modern", Spec: spec})
				require.NoError(w.t, err)
				w.createOf("modern", "m", 3)
				w.untilState(cluster.Active, 3)
				if slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool { return i.Node != newer }) {
					w.t.Fatalf("not all are on the newer node: %+v", w.instances())
				}
				w.create(1, "plain")
				w.untilState(cluster.Active, 4)
				if w.instance("plain").Node != older {
					w.t.Error("the older node takes nothing")
				}

				// An instance keeps its node, whose package may go back.
				_, err = w.c.StopInstance(w.ctx, w.tenant.ID, "m-1")
				require.NoError(w.t, err)
				w.untilState(cluster.Stopped, 1)
				w.install(newer, feature)
				_, err = w.c.StartInstance(w.ctx, w.tenant.ID, "m-1")
				require.NoError(w.t, err)
				w.until("it says why it waits", func() bool { return strings.Contains(w.instance("m-1").Reason, "does not support "+string(feature)) })
				w.install(newer, "")
				w.untilState(cluster.Active, 4)

				w.evacuate(newer, false)
				if n, err := w.c.Node(w.ctx, newer); err != nil || len(n.Staying) != 3 || !strings.Contains(n.Staying[0].Reason, "too old") {
					w.t.Errorf("what stays: %+v, %v", n.Staying, err)
				}
			})
		})
	}
}
