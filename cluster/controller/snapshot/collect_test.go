package snapshot

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/cluster/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestStagingCopiesGoWithTheirBackups(t *testing.T) {
	db, err := memstore.Open(t.Context(), state.Schema(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer db.Close()
	var optedOut cluster.WorkloadSpec
	optedOut.Backup = new(false)
	_, err = db.Update(t.Context(), func(tx store.Tx) error {
		return errors.Join(
			state.Repositories.Put(tx, cluster.Repository{ID: "r", Tenant: "red"}),
			state.Instances.Put(tx, cluster.Instance{ID: "instance", Tenant: "red"}),
			state.Instances.Put(tx, cluster.Instance{ID: "opted-out", Tenant: "red", Spec: optedOut}),
			state.Volumes.Put(tx, cluster.Volume{ID: "volume", Tenant: "red", Instance: "instance"}),
			state.Volumes.Put(tx, cluster.Volume{ID: "of-opted-out", Tenant: "red", Instance: "opted-out"}),
			state.Volumes.Put(tx, cluster.Volume{ID: "excluded", Tenant: "red", NoBackup: true}),
			state.Volumes.Put(tx, cluster.Volume{ID: "no-repository", Tenant: "blue"}))
	})
	require.NoError(t, err)
	want := []string{"opted-out", "of-opted-out", "excluded", "no-repository", "unknown"}
	if got := leftovers(db.Latest(), "a", task.Stock{Staged: append([]string{"instance", "volume"}, want...)}).Staged; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
