package usecase

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestCopyOfALostNodeIsKeptAndNotAdopted(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.machine()
		w.attach("data", "vm", cluster.VolumeAttaching)
		v := w.untilVolume("data", cluster.VolumeAttached)
		w.keep(node, v.ID)
		b := cluster.Backup{ID: uuid.NewString(), Name: "last", Tenant: v.Tenant, State: cluster.CopyReady, Taken: time.Now(), Subject: cluster.Subject{Volumes: []cluster.Volume{v}}}
		b.Parts = []cluster.Part{{Role: cluster.PartVolume, Volume: v.ID, Content: v.Content, SizeMiB: v.SizeMiB}}
		require.NoError(t, w.c.update(w.ctx, func(tx store.Tx) error { return state.Backups.Add(tx, b) }))
		w.fake.addNode(2)
		w.fake.disconnect(node)
		w.until("its node is missing", func() bool { n, err := w.c.Node(w.ctx, node); return err == nil && n.State == cluster.NodeMissing })
		lost, err := w.c.Evacuate(w.ctx, node, Evacuation{Lost: true, Restore: true})
		if err != nil || len(lost.Unrestored) != 1 { // the root disk
			t.Fatalf("unrestored: %q, %v", lost.Unrestored, err)
		}
		w.fake.reconnect(node)
		w.until("the copy has left the node's volumes", func() bool { return len(w.kept(node)) == 0 })
		w.fake.with(func() {
			last := w.fake.orders[slices.IndexFunc(w.fake.orders, func(o volumeOrder) bool { return o.Stray })]
			if last.Disposal.Period() < 30*24*time.Hour { // its restore has not finished
				t.Errorf("the copy is kept for %s", last.Disposal.Period())
			}
		})
		if now := w.untilVolume("data", cluster.VolumeAttached); now.Node == node || now.Restoring == "" || state.Restored(reader(w)) {
			t.Errorf("the volume is %+v", now)
		}
	})
}

func TestRelocatedClusterStartsNothingUntilItIsSettled(t *testing.T) {
	inWorld(t, func(w *world) {
		old := w.fake.order[0]
		w.create(2, "web")
		w.untilState(cluster.Active, 2)
		backup := w.backUp()
		w.halt()
		w.memory = memstore.New()
		_, err := store.Replace(w.ctx, w.memory.Backend(), state.MarkRestored(backup, time.Now(), time.Now()), false)
		require.NoError(t, err)
		w.open(w.memory.Backend())
		_, err = lostnode.Relocate(w.ctx, w.db, lostnode.Site{})
		require.NoError(t, err)
		w.lead()
		w.fake.addNode(2)
		time.Sleep(time.Hour)
		if pending := w.count(cluster.Pending); pending != 2 || w.fake.live() != 0 { // the old node is still there
			t.Fatalf("%d instances are pending, and %d run", pending, w.fake.live())
		}
		w.settle()
		w.untilState(cluster.Active, 2)
		if i := w.instance("web-1"); i.Node == old {
			t.Error("an old node has got an instance")
		}
	})
}
