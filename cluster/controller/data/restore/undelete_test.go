package restore_test

import (
	"errors"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestUndeletionReplacesAVolumeAtAFullQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ok(errors.Join(w.createVolume("data"), w.createInstance("db", "data")))
		w.pass(4)
		w.ok(w.backUp("nightly", "db"))
		const quota = 15 // both volumes, or one exempt snapshot
		w.must(func(tx store.Tx) error {
			red, _ := state.Tenants.Get(tx, tenant)
			red.Quota.DiskMiB = quota
			return state.Tenants.Put(tx, red)
		})
		undelete := func() (r cluster.Restore, err error) {
			v := w.volume("data")
			d := subject.DeletedVolume(uuid.NewString(), v, v.Node)
			w.mu.Lock()
			w.copies[d.ID] = map[string]string{"": "precious"}
			w.mu.Unlock()
			w.must(func(tx store.Tx) error { return state.Deletions.Put(tx, d) })
			err = w.try(func(tx store.Tx) error {
				r, err = subject.Rollback(tx, subject.VolumeTarget(v), subject.FromDeletion(d), subject.RollbackOptions{})
				return err
			})
			return r, err
		}
		_, err := w.rollBack("data", restore.Request{To: "nightly"})
		w.refused(err, "--discard")

		r, err := undelete()
		w.ok(err)
		w.pass(12)
		w.expectRestore(r.ID, cluster.CopyReady, true)
		w.expectSnapshots("before-rollback:ready")
		w.expect("db", cluster.Active)

		if _, err = undelete(); !errors.Is(err, cluster.ErrOverQuota) {
			w.Fatalf("beyond the allowance: got %v", err)
		}
		w.ok(w.deleteSnapshot(r.After))
		w.pass(4)
		if used, _ := state.Usages.Get(w.db.Latest(), tenant); used.Usage.DiskMiB != quota {
			w.Errorf("the tenant uses %d MiB", used.Usage.DiskMiB)
		}
		_, err = undelete()
		w.ok(err)
	})
}
