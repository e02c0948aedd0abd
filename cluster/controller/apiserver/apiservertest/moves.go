package apiservertest

import (
	"errors"
	"net/netip"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// AddMovableVolumes stores the nodes node-1 and node-2 in an API of [NewStill], and for each tenant
// a detached volume on node-1.
func (a *API) AddMovableVolumes(name string, tenants ...string) {
	a.t.Helper()
	node := func(hostname, address string) cluster.Node {
		return cluster.Node{
			ID:       uuid.NewString(),
			Hostname: hostname,
			State:    cluster.NodeReady,
			Roles:    []cluster.NodeRole{cluster.Compute},
			Kinds:    []cluster.Kind{cluster.KindContainer},
			Features: cluster.Features(),
			Capacity: cluster.Resources{CPU: cluster.VCPU, MemoryMiB: 1024, DiskMiB: 1024},
			Underlay: []netip.Addr{netip.MustParseAddr(address)},
		}
	}
	source, target := node("node-1", "192.0.2.1"), node("node-2", "192.0.2.2")
	a.Change(func(tx store.Tx) error {
		err := errors.Join(state.Nodes.Put(tx, source), state.Nodes.Put(tx, target))
		for _, tenant := range tenants {
			err = errors.Join(err, state.Volumes.Add(tx, cluster.Volume{
				ID:      uuid.NewString(),
				Name:    name,
				Tenant:  tenant,
				State:   cluster.VolumeAvailable,
				Content: cluster.ContentFiles,
				SizeMiB: 8,
				Node:    source.ID,
			}))
		}
		return err
	})
}

// AddCephVolume is like [API.AddMovableVolumes] for one file system in Ceph.
func (a *API) AddCephVolume(name, tenant string) {
	a.t.Helper()
	a.AddMovableVolumes(name, tenant)
	a.Change(func(tx store.Tx) error {
		v, _ := state.PeekVolume(tx, tenant, name)
		n, err := state.Nodes.Get(tx, v.Node)
		v.Storage, v.Node, v.Made, n.Storages = cluster.StorageCeph, "", true, []cluster.Storage{cluster.StorageCeph}
		return errors.Join(err, state.Volumes.Put(tx, v), state.Nodes.Put(tx, n))
	})
}

// AdvanceMove waits for an unfinished move, changes it in place of the control loop, and returns
// its id.
func (a *API) AdvanceMove(change func(*cluster.Move)) string {
	a.t.Helper()
	var m cluster.Move
	a.Until("a move has begun", func() bool {
		for m = range state.UnfinishedMoves(a.db.Latest()) {
			return true
		}
		return false
	})
	change(&m)
	a.Change(func(tx store.Tx) error { return state.Moves.Put(tx, m) })
	return m.ID
}
