package usecase

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

// siteSpec uploads the image "site", and returns a workload with read-only copies of it.
func (w *world) siteSpec(targets ...string) cluster.WorkloadSpec {
	image := activeImage(w.tenant.ID)
	image.ID, image.Name, image.Format = uuid.NewString(), "site", cluster.FormatTar
	w.write(func(tx store.Tx) error { return state.Images.Add(tx, image) })
	spec := containerSpec()
	for _, target := range targets {
		spec.Volumes = append(spec.Volumes, cluster.VolumeSpec{Image: "site", Target: target, Ephemeral: true, ReadOnly: true})
	}
	return spec
}

// serveOnFirstNode runs a service with two instances, and then adds another node.
func (w *world) serveOnFirstNode(spec cluster.WorkloadSpec) (first, second string) {
	w.services = true
	w.restart()
	w.rollOut(spec, func() {})
	first, second = w.fake.order[0], w.fake.addNode(2)
	w.untilNode(second, cluster.NodeReady)
	w.fake.with(func() {
		w.fake.onStart = func(node string, s payload.Start) (cluster.State, string, bool) {
			if node == second && slices.ContainsFunc(s.Volumes, func(v payload.Volume) bool { return v.Made || v.Image == nil }) {
				w.t.Errorf("the second node cannot create the volumes %+v", s.Volumes)
			}
			return "", "", false
		}
	})
	return first, second
}

func (w *world) untilTwoServeOn(node string) {
	w.t.Helper()
	w.until("two instances are ready on the other node", func() bool {
		_, err := w.db.Update(w.ctx, passProbes)
		require.NoError(w.t, err)
		return len(slices.DeleteFunc(w.instances(), func(i cluster.Instance) bool { return i.Node != node || !i.Ready() })) == 2
	})
}

func TestEvacuationMovesReadOnlyCopies(t *testing.T) {
	var most []string
	for n := range cluster.MaxMountsPerInstance {
		most = append(most, fmt.Sprint("/v", n))
	}
	inWorld(t, func(w *world) {
		first, second := w.serveOnFirstNode(w.siteSpec(most...))
		if data := state.LocalData(w.db.Latest(), first); len(data) > 0 {
			t.Errorf("the node would lose %q", data)
		}
		w.evacuate(first, false)
		w.untilTwoServeOn(second)
		w.fake.with(func() {
			for v := range state.Volumes.All(w.db.Latest()) {
				deleted := slices.ContainsFunc(w.fake.orders, func(o volumeOrder) bool { return o.node == first && o.Delete && o.Volume.ID == v.ID })
				if v.Node != second || !v.Made || !deleted {
					t.Errorf("the volume is %+v; deleted on the first node: %t", v, deleted)
				}
			}
		})
	})
}

func TestEvacuationKeepsCopiesThatMayDiffer(t *testing.T) {
	for name, change := range map[string]func(*cluster.Volume){
		"writable":      func(v *cluster.Volume) { v.Place.ReadOnly = false },
		"once detached": func(v *cluster.Volume) { v.LastTarget = "/www" },
		"not ephemeral": func(v *cluster.Volume) { v.Ephemeral = false },
		"deleted image": func(v *cluster.Volume) { v.Image = &cluster.ImageContent{ID: uuid.NewString()} },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				first, _ := w.serveOnFirstNode(w.siteSpec("/www"))
				for _, v := range slices.Collect(state.Volumes.All(w.db.Latest())) {
					change(&v)
					w.write(func(tx store.Tx) error { return state.Volumes.Put(tx, v) })
				}
				w.evacuate(first, false)
				time.Sleep(time.Minute)
				n, err := w.c.Node(w.ctx, first)
				if err != nil || len(n.Staying) != 2 || n.Staying[0].Cause != cluster.CauseLocalVolume {
					t.Errorf("staying: %+v, %v", n.Staying, err)
				}
			})
		})
	}
}

func TestReadOnlyCopiesSurviveTheirNode(t *testing.T) {
	for name, lost := range map[string]bool{"missing": false, "marked as lost": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				first, second := w.serveOnFirstNode(w.siteSpec("/www"))
				w.fake.disconnect(first)
				w.untilState(cluster.Missing, 2)
				w.fake.with(func() { // its power has failed
					clear(w.fake.nodes[first].instances)
					clear(w.fake.agents)
				})
				if lost {
					w.evacuate(first, true)
					w.untilTwoServeOn(second)
				}
				// This world has no CNCI failover, so replacements cannot start.
				w.until("two instances are on the other node", func() bool {
					return len(slices.DeleteFunc(w.instances(), func(i cluster.Instance) bool { return i.Node != second })) == 2
				})
				if w.hasEvent("VolumeLost") > 0 {
					t.Error("a copy counts as lost data")
				}
			})
		})
	}
}
