package restore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// The returned node's copy is kept even if the restore then fails, which makes it the only copy.
func TestCopyOnAReturnedNodeIsKeptBeforeItIsReplaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withDatabase()
		w.ok(w.backUp("nightly", "db"))
		db, data := w.instance("db"), w.volume("data")
		w.lose(db.Node)
		has := func(ids ...string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.superseded = ids
		}
		has(db.ID, data.ID)
		w.fail(func(request task.Request, _ bool) error {
			if request.Restore == nil {
				return nil
			}
			if spare := request.Restore.Spare; len(spare) != 1 || !state.Deletions.Has(w.db.Latest(), spare[0]) {
				w.Errorf("the restore spares %q", spare)
			}
			return cluster.ErrInvalid
		})
		r, err := w.rollBack("db", restore.Request{To: "nightly"})
		w.ok(err)
		w.pass(8)
		if waiting := w.expectRestore(r.ID, cluster.CopyRunning, false); waiting.Reason != "it has the instance" {
			w.Errorf("the reason is %q", waiting.Reason)
		}
		has(data.ID)
		w.pass(4)
		r = w.expectRestore(r.ID, cluster.CopyFailed, false)
		kept := slices.Collect(state.Deletions.By(w.db.Latest(), state.ByOriginal, data.ID))
		if len(kept) != 1 || kept[0].Node != r.Node || !kept[0].Superseded || time.Until(kept[0].Expires) < subject.KeepUnreplaced-time.Minute {
			w.Errorf("the deletions are %+v", kept)
		}
	})
}
