package failover

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// outageRows are a missing VM with a disk in Ceph, and three nodes, of which the first is its own.
type outageRows struct {
	vm    cluster.Instance
	disk  cluster.Volume
	nodes []cluster.Node
}

func newOutageRows() *outageRows {
	o := &outageRows{}
	for range 3 {
		o.nodes = append(o.nodes, cluster.Node{
			ID:       uuid.NewString(),
			State:    cluster.NodeReady,
			Roles:    []cluster.NodeRole{cluster.Compute},
			Kinds:    []cluster.Kind{cluster.KindVM},
			Features: cluster.Features(),
			Storages: []cluster.Storage{cluster.StorageCeph},
			Capacity: cluster.Resources{CPU: 8 * cluster.VCPU, MemoryMiB: 8192},
		})
	}
	o.nodes[0].State = cluster.NodeMissing
	o.vm = cluster.Instance{ID: uuid.NewString(), Name: "vm", Tenant: uuid.NewString(), Kind: cluster.KindVM, Node: o.nodes[0].ID, Bound: true}
	o.vm.Desired, o.vm.State, o.vm.Generation = cluster.WantActive, cluster.Missing, 1
	o.vm.Spec = cluster.WorkloadSpec{Kind: cluster.KindVM, Restart: cluster.RestartAnyNode}.WithDefaults()
	o.disk = cluster.Volume{ID: uuid.NewString(), Name: "root", Tenant: o.vm.Tenant, Instance: o.vm.ID, Made: true}
	o.disk.State, o.disk.Storage = cluster.VolumeAttached, cluster.StorageCeph
	return o
}

func (o *outageRows) put(t *testing.T, db store.Store) {
	t.Helper()
	looptest.Write(t, db, func(tx store.Tx) error {
		err := errors.Join(state.Instances.Put(tx, o.vm), state.Volumes.Put(tx, o.disk))
		for _, n := range o.nodes {
			err = errors.Join(err, state.Nodes.Put(tx, n))
		}
		if o.disk.Restoring != "" {
			err = errors.Join(err, state.Restores.Put(tx, cluster.Restore{ID: o.disk.Restoring, Tenant: o.vm.Tenant}))
		}
		return err
	})
}

// begin stores the rows, and returns a mover that began at the zero time.
func (o *outageRows) begin(t *testing.T) *mover {
	db := looptest.Open(t)
	o.put(t, db)
	return newMover(loop.Env{Store: db}, time.Time{})
}

// movedAt runs a round, and reports whether the VM has left its node.
func (o *outageRows) movedAt(t *testing.T, m *mover, now time.Time) (moved bool, again time.Time) {
	t.Helper()
	again, err := m.round(t.Context(), now)
	require.NoError(t, err)
	vm, err := state.Instances.Get(m.env.Store.Latest(), o.vm.ID)
	require.NoError(t, err)
	return vm.Node == "", again
}

func TestWhichVMsMove(t *testing.T) {
	old := slices.DeleteFunc(cluster.Features(), func(f cluster.Feature) bool { return f == cluster.FeatureAnyNode })
	const moves = "restarts on another node with its volumes"
	for name, test := range map[string]struct {
		edit  func(*outageRows)
		event string
	}{
		"missing":              {func(*outageRows) {}, moves},
		"other nodes are full": {func(o *outageRows) { o.nodes[1].State, o.nodes[2].State = cluster.NodeFull, cluster.NodeFull }, moves},
		"on-node":              {func(o *outageRows) { o.vm.Spec.Restart = cluster.RestartOnNode }, ""},
		"within the grace":     {func(o *outageRows) { o.vm.State = cluster.Active }, ""},
		"stopped by its user":  {func(o *outageRows) { o.vm.Desired = cluster.WantStopped }, ""},
		"its node is back":     {func(o *outageRows) { o.nodes[0].State = cluster.NodeReady }, ""},
		"most nodes missing":   {func(o *outageRows) { o.nodes[1].State = cluster.NodeMissing }, "more than half"},
		"its node is old":      {func(o *outageRows) { o.nodes[0].Features = old }, "too old"},
		"other nodes are old":  {func(o *outageRows) { o.nodes[1].Features, o.nodes[2].Features = old, old }, "no other node is suitable"},
		"others lack Ceph":     {func(o *outageRows) { o.nodes[1].Storages, o.nodes[2].Storages = nil, nil }, "no other node is suitable"},
		"a local disk":         {func(o *outageRows) { o.disk.Storage, o.disk.Node = "", o.vm.Node }, "volume root is not in Ceph"},
		"a restore":            {func(o *outageRows) { o.disk.Restoring = uuid.NewString() }, "being restored"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutageRows()
			test.edit(o)
			m := o.begin(t)
			for range 2 { // the second round must not repeat the event
				if moved, _ := o.movedAt(t, m, time.Now()); moved != (test.event == moves) {
					t.Errorf("moved: %t", moved)
				}
			}
			var said []string
			for event := range state.Events.All(m.env.Store.Latest()) {
				said = append(said, event.Message)
			}
			if len(said) != min(1, len(test.event)) || !strings.Contains(strings.Join(said, ""), test.event) {
				t.Errorf("events: %q, want %q", said, test.event)
			}
		})
	}
}

func TestNodesGetTimeToReconnectAfterAPause(t *testing.T) {
	o, now := newOutageRows(), time.Now()
	o.nodes[1].State = cluster.NodeMissing
	m := o.begin(t)
	o.movedAt(t, m, now)

	o.nodes[1].State, now = cluster.NodeReady, now.Add(time.Hour)
	o.put(t, m.env.Store)
	moved, again := o.movedAt(t, m, now)
	if moved || !again.Equal(now.Add(reconnectTime)) {
		t.Fatalf("when most nodes are back: moved %t, due again after %s", moved, again.Sub(now))
	}
	if moved, _ := o.movedAt(t, m, again); !moved {
		t.Error("it has not moved after the wait")
	}
}
