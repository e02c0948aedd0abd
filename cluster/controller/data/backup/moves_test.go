package backup

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRunFollowsDataThatMoves(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		v := w.volume("data", "a")
		m := cluster.Move{ID: "move", Tenant: red, From: "a", To: "b", Volumes: []string{v.ID}}
		record := func() {
			w.write(func(tx store.Tx) error { return errors.Join(state.Moves.Put(tx, m), state.Volumes.Put(tx, v)) })
		}
		w.inject(func(_ context.Context, node string, _ task.Request) error {
			if node == "a" || state.Volumes.Peek(w.Store.Latest(), v.ID).Arriving != "" {
				return cluster.ErrNotFound
			}
			return nil
		})
		require.NoError(t, w.request())
		w.pass(time.Second)
		m.Phase, v.Node, v.Arriving = cluster.MoveCommitted, m.To, m.ID
		record()
		w.pass(20 * time.Second)
		m.Phase, m.Finished, v.Arriving = cluster.MoveDone, time.Now(), ""
		record()
		w.pass(time.Minute)
		w.expect("volume data: data")
		w.check(w.repository().Run.Result == cluster.BackupSucceeded && len(w.backups()) == 1, "run %+v", w.repository().Run)
	})
}
