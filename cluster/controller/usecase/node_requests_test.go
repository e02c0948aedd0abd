package usecase

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestTasksLearnTheAddressesOfMachines(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(1, "one")
		w.untilState(cluster.Active, 1)
		instance, err := w.c.Instance(w.ctx, Operator, "one")
		require.NoError(w.t, err)
		public := netip.MustParseAddr("203.0.113.2")
		_, err = w.c.store.Update(w.ctx, func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: "0a0a0a0a-0a0a-4a0a-8a0a-0a0a0a0a0a0a", State: cluster.NodeMissing, Addresses: []netip.Addr{public}})
		})
		require.NoError(w.t, err)
		received := make(chan []netip.Addr, 1)
		run := func(_ context.Context, request task.Request, _ task.Report) (task.Result, error) {
			if request.Repository() == nil {
				return task.Result{}, cluster.WithCause(cluster.ErrInvalid, cluster.CauseDamage)
			}
			received <- request.Repository().Machines
			return task.Result{}, nil
		}
		w.fake.with(func() {
			w.fake.onStream = func(node string, o payload.OpenStream) {
				w.join(node, o.Stream, o.Secret, func(ctx context.Context, ends stream.Ends) (int, error) { return 0, task.Serve(ctx, ends, run) })
			}
		})
		if _, err := w.c.RunTask(w.ctx, instance.Node, task.Request{}, nil); cluster.CauseOf(err) != cluster.CauseDamage {
			w.t.Errorf("the error %v has lost its cause", err)
		}
		for _, request := range []task.Request{{Backup: &task.Backup{}}, {Maintain: &task.Maintain{}}, {Restore: &task.Restore{Repository: &task.Repository{}}}} {
			_, err := w.c.RunTask(w.ctx, instance.Node, request, nil)
			require.NoError(w.t, err)
			if got := <-received; !slices.Contains(got, public) {
				w.t.Errorf("the node has got %v", got)
			}
		}
	})
}
