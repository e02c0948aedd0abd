package usecase

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func loginRow(tenant string) cluster.RegistryLogin {
	now := time.Now().UTC()
	return cluster.RegistryLogin{
		ID: "bbbbbbbb-0000-4000-8000-000000000050", Registry: cluster.DockerHub, Tenant: tenant,
		User: "ann", Version: 1, Sealed: []byte{1}, Created: now, Changed: now,
	}
}

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error { return state.Logins.Add(tx, loginRow(tenant)) })
}

func TestLoginsAvoidOlderNodesAndRepairPulls(t *testing.T) {
	inWorld(t, func(w *world) {
		older, newer := w.fake.order[0], w.fake.addNode(2)
		w.install(older, cluster.FeatureLogins)
		require.NoError(w.t, w.c.update(w.ctx, func(tx store.Tx) error { return state.Logins.Add(tx, loginRow(w.tenant.ID)) }))
		w.create(3, "m")
		w.untilState(cluster.Active, 3)
		if slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool { return i.Node != newer }) {
			w.t.Fatalf("not all are on the newer node: %+v", w.instances())
		}

		require.NoError(w.t, w.c.update(w.ctx, func(tx store.Tx) (err error) {
			for name, image := range map[string]string{"m-1": "shop/app", "m-2": "ghcr.io/shop/app"} {
				i := w.instance(name)
				state.Enter(&i, cluster.Failed, "denied", time.Now())
				i.Spec.Image, i.Cause = image, cluster.CauseLogin
				err = errors.Join(err, state.Instances.Put(tx, i))
			}
			return err
		}))
		require.NoError(w.t, w.c.RetryPulls(w.ctx, w.tenant.ID, cluster.DockerHub))
		for name, want := range map[string]uint64{"m-1": 2, "m-2": 1, "m-3": 1} {
			if got := w.instance(name).Generation; got != want {
				w.t.Errorf("%s is at generation %d, want %d", name, got, want)
			}
		}
	})
}
