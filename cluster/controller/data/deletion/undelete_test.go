package deletion

import (
	"errors"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestReplaceLimitsTheGracePeriod(t *testing.T) {
	for grace, want := range map[time.Duration]time.Duration{time.Minute: 10 * time.Second, time.Second: time.Second} {
		w := newWorld(t)
		i := cluster.Instance{ID: uuid.NewString(), Name: "db", Tenant: w.tenant.ID, Kind: cluster.KindContainer, Desired: cluster.WantActive}
		i.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "db", StopGrace: cluster.Duration(grace)}
		d := cluster.Deletion{ID: uuid.NewString(), Tenant: i.Tenant, Node: "here", Subject: cluster.Subject{Instance: &i}}
		d.Parts = []cluster.Part{{ID: "0", Role: cluster.PartImageVolume, Target: "/log", Content: cluster.ContentFiles}}
		w.change(func(tx store.Tx) error { return errors.Join(state.Instances.Put(tx, i), state.Deletions.Put(tx, d)) })

		// No reconciler runs, so the request fails after it has begun the deletion.
		_, failure := w.undelete(Request{Noun: "instance", Ref: "db", Replace: true})
		got, err := state.Instances.Get(w.db.Latest(), i.ID)
		require.NoError(t, err)
		if got.Desired != cluster.WantDeleted || time.Duration(got.StopGrace()) != want {
			t.Errorf("with stop_grace %s, the instance is to be %s within %s, want %s; error: %v", grace, got.Desired, got.StopGrace(), want, failure)
		}
	}
}
