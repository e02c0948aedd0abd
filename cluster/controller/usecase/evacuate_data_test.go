package usecase

import (
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// reportImageVolumes has a container's node report another value, as it does after its upgrade.
func (w *world) reportImageVolumes(name string, volumes cluster.ImageVolumes) {
	w.t.Helper()
	i := w.instance(name)
	w.fake.with(func() {
		node := w.fake.nodes[i.Node]
		node.instances[i.ID].ImageVolumes = volumes
		w.fake.report(node, node.instances[i.ID])
	})
	w.until("the report is recorded", func() bool { return w.instance(name).ImageVolumes == volumes })
}

// containers starts instances of a new workload.
func (w *world) containers(spec cluster.WorkloadSpec, names ...string) {
	w.t.Helper()
	_, err := w.c.CreateWorkload(w.ctx, Operator, WorkloadRequest{Name: "store", Spec: spec})
	require.NoError(w.t, err)
	for _, name := range names {
		_, err = w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "store", Name: name, Count: 1})
		require.NoError(w.t, err)
	}
	w.untilState(cluster.Active, len(names))
}

func TestEvacuationDiscardsLocalDataOnlyOnRequest(t *testing.T) {
	together := containerSpec()
	together.Requirements.Together = "app"
	for name, prepare := range map[string]func(*world){
		"running VM": func(w *world) { w.machine() },
		"stopped VM": func(w *world) { w.machine(); w.stopAndWait("vm") },
		"running container": func(w *world) {
			w.containers(containerSpec(), "db")
			w.reportImageVolumes("db", cluster.HasImageVolumes)
		},
		"stopped container": func(w *world) {
			w.containers(containerSpec(), "db")
			w.stopAndWait("db")
			w.reportImageVolumes("db", cluster.HasImageVolumes)
		},
		"stopped container with a volume that awaits its copy": func(w *world) {
			w.containers(containerSpec(), "db")
			w.stopAndWait("db")
			w.reportImageVolumes("db", cluster.NoImageVolumes)
			w.volume("data")
			_, err := w.c.AttachVolume(w.ctx, w.tenant.ID, "data", "db", cluster.VolumePlace{Target: "/data"})
			require.NoError(w.t, err)
		},
		"container on a node of an earlier release": func(w *world) {
			w.containers(containerSpec(), "db")
			w.reportImageVolumes("db", "")
		},
		"group with one VOLUME": func(w *world) {
			w.containers(together, "db", "web")
			w.reportImageVolumes("db", cluster.HasImageVolumes)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node := w.fake.order[0]
				prepare(w)
				w.untilNode(w.fake.addNode(2), cluster.NodeReady)
				live := w.fake.live()
				w.evacuate(node, false)
				w.restart()
				time.Sleep(time.Hour)
				n, err := w.c.Node(w.ctx, node)
				require.NoError(t, err)
				if n.Instances == 0 || len(n.Staying) != n.Instances || w.fake.live() != live || w.hasEvent("DataDiscarded") != 0 {
					t.Fatalf("the node is %+v, and %d of %d run", n, w.fake.live(), live)
				}
				if reason := n.Staying[0].Reason; !strings.Contains(reason, "--discard-data") || n.Staying[0].Cause != cluster.CauseLocalData {
					t.Errorf("the reason is %q", reason)
				}

				asked, err := w.c.Evacuate(w.ctx, node, Evacuation{DiscardData: true})
				if err != nil || len(asked.Staying) > 0 {
					t.Fatalf("with the flag, the node is %+v, %v", asked, err)
				}
				w.until("all have moved", func() bool { return len(w.heldBy(node)) == 0 && w.fake.live() == live })
				w.until("each has an event", func() bool { return w.hasEvent("DataDiscarded") == n.Instances })
				if restored, err := w.c.RestoreNode(w.ctx, node); err != nil || restored.DiscardData {
					t.Errorf("the restored node is %+v, %v", restored, err)
				}
			})
		})
	}
}

func TestEvacuationReplacesStartFirstDespiteItsVolume(t *testing.T) {
	inWorld(t, func(w *world) {
		node, spec := w.fake.order[0], containerSpec()
		spec.Drain = cluster.StartFirst
		w.containers(spec, "cache")
		w.reportImageVolumes("cache", cluster.HasImageVolumes)
		w.untilNode(w.fake.addNode(2), cluster.NodeReady)
		w.evacuate(node, false)
		w.until("it is replaced", func() bool { return len(w.heldBy(node)) == 0 && w.fake.live() == 1 })
	})
}
