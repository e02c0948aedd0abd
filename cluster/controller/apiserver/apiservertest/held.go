package apiservertest

import (
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// AddHeldInstance gives Blue an instance that is stopped because its data was lost with its node,
// and returns its id. Its name is also the value of its label "name".
func (a *API) AddHeldInstance(name string) string {
	a.t.Helper()
	c, ctx := a.Client(a.Tenant(Blue)), a.t.Context()
	_, err := c.CreateWorkload(ctx, api.CreateWorkload{Name: name, Kind: cluster.KindContainer, Image: name})
	require.NoError(a.t, err)
	created, err := c.CreateInstances(ctx, api.CreateInstances{Workload: name, Name: name, Labels: map[string]string{"name": name}})
	require.NoError(a.t, err)
	a.Change(func(tx store.Tx) error {
		for _, batch := range slices.Collect(state.Batches.All(tx)) { // no reconciler may be running
			if _, err := state.Unfold(tx, batch.ID, false); err != nil {
				return err
			}
		}
		i, _ := state.PeekInstance(tx, created[0].ID)
		subject.Hold(&i, uuid.NewString(), "its data was lost", time.Now().UTC())
		return state.Instances.Put(tx, i)
	})
	return created[0].ID
}
