package state

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestUpgradeKeepsLostPolicies(t *testing.T) {
	readOnlyCopy := []cluster.VolumeSpec{{Image: "site", Ephemeral: true, ReadOnly: true}}
	cases := map[string]struct {
		volumes      []cluster.VolumeSpec
		before, want cluster.LostPolicy
	}{
		"copy":     {volumes: readOnlyCopy, want: cluster.WaitForLost},
		"replaced": {volumes: readOnlyCopy, before: cluster.ReplaceLost, want: cluster.ReplaceLost},
		"data":     {volumes: []cluster.VolumeSpec{{}}},
		"none":     {},
	}
	memory, old := memstore.New(), Schema()
	old.Migrations = old.Migrations[:8]
	db, err := memory.Open(t.Context(), old, nil)
	require.NoError(t, err)
	_, err = db.Update(t.Context(), func(tx store.Tx) (err error) {
		for name, c := range cases {
			s := cluster.Service{ID: name, Name: name, Tenant: "blue", Spec: cluster.ServiceSpec{OnLost: c.before}}
			s.Current.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Volumes: c.volumes}
			err = errors.Join(err, Services.Put(tx, s))
		}
		return err
	})
	require.NoError(t, errors.Join(err, db.Close()))
	db, err = memory.Open(t.Context(), Schema(), nil)
	require.NoError(t, err)
	defer db.Close()
	for name, c := range cases {
		if s, err := Services.Get(db.Latest(), name); err != nil || s.Spec.OnLost != c.want {
			t.Errorf("service %s: on_lost = %q, %v; want %q", name, s.Spec.OnLost, err, c.want)
		}
	}
}
