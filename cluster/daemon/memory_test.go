package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
)

func inMemory(t *testing.T) Environment {
	var e Environment
	e.Config.Name, e.Config.TimeScale = "lab", 10
	e.Config.Controller.Directory, e.Config.Controller.Store.Memory = t.TempDir(), true
	return e
}

// withStore starts a controller's store, uses it, and ends it as a controller that is stopped.
func withStore(t *testing.T, e Environment, use func(*store.DB)) error {
	db, running, err := e.startStore(t.Context(), slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	use(db)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	return errors.Join(running.Run(ended), running.Close())
}

// The nodes and the mark of an unsettled store decide whether unknown instances are deleted, so
// they survive a restart, but not a durable store in between.
func TestMemoryStoreKeepsOnlyNodes(t *testing.T) {
	e := inMemory(t)
	require.NoError(t, withStore(t, e, func(db *store.DB) {
		looptest.Write(t, db, func(tx store.Tx) error {
			return errors.Join(state.Nodes.Put(tx, cluster.Node{ID: "n"}), state.Tenants.Put(tx, cluster.Tenant{ID: "t", Name: "blue"}), state.Unsettle(tx, "n"))
		})
		if err := withStore(t, e, func(*store.DB) {}); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("a second controller: %v", err)
		}
	}))
	require.NoError(t, withStore(t, e, func(db *store.DB) {
		if r := db.Latest(); !state.Nodes.Has(r, "n") || !state.Restored(r) || state.Tenants.Has(r, "t") {
			t.Errorf("node: %t, unsettled: %t, tenant: %t", state.Nodes.Has(r, "n"), state.Restored(r), state.Tenants.Has(r, "t"))
		}
	}))

	onDisk := e
	onDisk.Config.Controller.Store.Memory = false
	require.NoError(t, withStore(t, onDisk, func(*store.DB) {}))
	if err := withStore(t, e, func(*store.DB) {}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("beside a store on disk: %v", err)
	}
	require.NoError(t, os.RemoveAll(e.Config.Controller.StoreDirectory()))
	require.NoError(t, withStore(t, e, func(db *store.DB) {
		if state.Nodes.Has(db.Latest(), "n") {
			t.Error("it still trusts a node that has served another store")
		}
	}))
}

func TestMemoryStoreRefusesWhatItWouldLose(t *testing.T) {
	e := inMemory(t)
	refusals := map[string]error{}
	_, refusals["check"] = e.CheckStore(t.Context())
	_, _, refusals["restore"] = e.RestoreStore(t.Context(), "lab.backup", backupfile.Restoring{})
	require.NoError(t, withStore(t, e, func(db *store.DB) {
		c, err := usecase.New(usecase.Config{Store: db, Volatile: true})
		require.NoError(t, err)
		tenant, err := c.CreateTenant(t.Context(), usecase.TenantRequest{Name: "blue"})
		require.NoError(t, err)
		_, refusals["volume"] = c.CreateVolume(t.Context(), tenant.ID, usecase.VolumeRequest{SizeMiB: 16})
		with := func(ephemeral bool) error {
			spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Volumes: []cluster.VolumeSpec{{SizeMiB: 16, Ephemeral: ephemeral}}}
			_, err := state.Site{Volatile: true}.Template(db.Latest(), tenant.ID, cluster.Workload{Spec: spec})
			return err
		}
		require.NoError(t, with(true))
		refusals["volume of a workload"] = with(false)
	}))
	other := inMemory(t)
	require.NoError(t, os.MkdirAll(filepath.Join(other.Config.Controller.ImagesDirectory(), "blobs", "digest"), 0o700))
	refusals["images of another store"] = withStore(t, other, func(*store.DB) {})
	for what, err := range refusals {
		if !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("%s: %v, want a conflict", what, err)
		}
	}
}
