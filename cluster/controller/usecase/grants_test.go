package usecase

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/grant"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// The scheduler of this world ignores grants, like an older one.
func TestInstanceFollowsItsGrantToANewNode(t *testing.T) {
	inWorld(t, func(w *world) {
		spare, nas := w.fake.order[0], w.fake.addNode(2)
		w.install(nas, "")
		g := cluster.Grant{ID: uuid.NewString(), Tenant: w.tenant.ID, Name: "video", Nodes: []cluster.GrantNode{{Node: nas}}}
		g.Device = "/dev/dri"
		require.NoError(w.t, w.c.update(w.ctx, func(tx store.Tx) error { return grant.Create(tx, g) }))
		spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox", Options: cluster.Options{Devices: []cluster.Device{{Grant: "video"}}}}
		_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "tv", Spec: spec})
		require.NoError(w.t, err)
		w.createOf("tv", "tv", 1)
		w.until("it runs with its grant", func() bool { return w.instance("tv").State == cluster.Active && w.instance("tv").Node == nas })

		w.fake.disconnect(nas)
		w.fake.with(func() { clear(w.fake.nodes[nas].instances) })
		w.untilState(cluster.Missing, 1)
		w.evacuate(nas, true)
		require.NoError(w.t, w.c.DeleteNode(w.ctx, nas))
		w.until("it names the remedy", func() bool { return strings.Contains(w.instance("tv").Reason, "ciao update grant video") })
		change := grant.Change{Add: []cluster.GrantNode{{Node: spare}}}
		require.NoError(w.t, w.c.update(w.ctx, func(tx store.Tx) error { return grant.Update(tx, &g, change) }))
		w.untilState(cluster.Active, 1)
		if len(g.Nodes) != 1 {
			w.t.Errorf("the grant keeps its deleted node: %+v", g.Nodes)
		}
	})
}
