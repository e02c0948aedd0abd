package usecase

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRestoredStoreFollowsARecoveredVolume(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		require.NoError(t, w.createSharers("db", 1, "v1"))
		w.untilState(cluster.Active, 1)
		db, v, backup := w.instance("db"), w.untilVolume("v1", cluster.VolumeAttached), w.backUp()
		w.fake.disconnect(db.Node)
		w.fake.with(func() { clear(w.fake.nodes[db.Node].instances) })
		w.untilNode(db.Node, cluster.NodeMissing)
		w.evacuate(db.Node, true)
		v.Node = w.readyNode(4) // as the restore of its backup does
		w.write(func(tx store.Tx) error { return state.Volumes.Put(tx, v) })
		w.keep(v.Node, v.ID)
		require.NoError(t, second(w.c.StartInstance(w.ctx, w.tenant.ID, "db")))
		w.untilMoved(db)

		w.restore(backup)
		time.Sleep(45 * time.Second)
		report, err := w.c.Evacuate(w.ctx, db.Node, Evacuation{Lost: true, Restore: true})
		require.NoError(t, err)
		if len(report.Restores)+len(report.Unrestored) > 0 {
			t.Errorf("the live volume is recovered again: %v %v", report.Restores, report.Unrestored)
		}
		w.settle()
		time.Sleep(time.Minute)
		if now := w.instance("db"); !state.Runs(now) || now.Node != v.Node || len(w.kept(v.Node)) != 1 {
			t.Errorf("db is %s on node %s, which has the volumes %v", now.State, now.Node, w.kept(v.Node))
		}
		w.expectMounts("v1", "db/v1")
	})
}
