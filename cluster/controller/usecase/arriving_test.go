package usecase

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRequestsForArrivingDataAreRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		w.machine()
		w.attach("data", "vm", cluster.VolumeAttaching)
		w.untilVolume("data", cluster.VolumeAttached)
		w.volume("new")
		vm, detached := w.instance("vm"), w.volume("detached")
		vm.Arriving, detached.Arriving = "move", "move"
		w.write(func(tx store.Tx) error {
			return errors.Join(state.Instances.Put(tx, vm), state.Volumes.Put(tx, detached))
		})
		failure := func(_ any, err error) error { return err }
		w.c.address = "controller.example"
		for what, err := range map[string]error{
			"attach to it": failure(w.c.AttachVolume(w.ctx, w.tenant.ID, "new", "vm", cluster.VolumePlace{})),
			"detach":       failure(w.c.DetachVolume(w.ctx, w.tenant.ID, "data")),
			"copy":         failure(w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Volume: "detached"})),
			"stream":       failure(w.c.open(w.ctx, vm, payload.OpenStream{Logs: &payload.Logs{}})),
			"create with it": failure(w.c.CreateInstances(w.ctx, w.tenant.ID,
				InstanceRequest{Workload: "machine", Name: "next", Count: 1, Volumes: []VolumeAttachment{{Volume: "detached"}}})),
		} {
			if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "is moving to another node") {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

func TestDeletingANodeOrATenantLeavesNoMoveWaiting(t *testing.T) {
	inWorld(t, func(w *world) {
		m := cluster.Move{ID: uuid.NewString(), Tenant: w.tenant.ID, Name: "volume data", From: w.fake.order[0], To: uuid.NewString(), Phase: cluster.MoveCommitted}
		w.write(func(tx store.Tx) error {
			return errors.Join(state.Nodes.Put(tx, cluster.Node{ID: m.To, State: cluster.NodeMissing}), state.Moves.Add(tx, m))
		})
		if err := w.c.DeleteNode(w.ctx, m.To); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("deleting its target: %v", err)
		}
		require.NoError(t, w.c.DeleteTenant(w.ctx, w.tenant.ID))
		require.NoError(t, w.c.DeleteNode(w.ctx, m.To))
	})
}
