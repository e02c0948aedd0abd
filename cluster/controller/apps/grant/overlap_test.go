package grant

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestOverlaps(t *testing.T) {
	db := looptest.Open(t)
	of := func(tenant, source, identity string) cluster.Grant {
		g := cluster.Grant{ID: tenant, Tenant: tenant, Nodes: []cluster.GrantNode{{Node: "nas", Identity: identity}}}
		if g.Device = source; !g.IsCDI() {
			g.Directory, g.Device = source, ""
		}
		return g
	}
	for _, test := range []struct {
		old, next cluster.Grant
		refused   bool
	}{
		{of("a", "/mnt/media/films", ""), of("b", "/mnt/media", ""), true},
		{of("a", "/mnt/media", ""), of("a", "/mnt/media", ""), false},
		{of("a", "/mnt/media", ""), of("b", "/mnt/media2", ""), false},
		{of("a", "/mnt/media", "/8:1/"), of("b", "/srv/bound", "/8:1/films"), true},
		{of("a", "nvidia.com/gpu=all", ""), of("b", "nvidia.com/gpu=1", ""), true},
		{of("a", "nvidia.com/gpu=1:0", ""), of("b", "nvidia.com/gpu=1", ""), true},
		{of("a", "nvidia.com/gpu=10", ""), of("b", "nvidia.com/gpu=1", ""), false},
		{of("a", "amd.com/gpu=all", ""), of("b", "nvidia.com/gpu=1", ""), false},
		{of("a", "/mnt/media", ""), of("b", "/nfs", ""), true}, // it contains the repository
	} {
		looptest.Write(t, db, func(tx store.Tx) error {
			return errors.Join(state.Grants.Put(tx, test.old), state.Repositories.Put(tx, cluster.Repository{ID: "vault", Address: "/nfs/backups"}))
		})
		err := errors.Join(checkOverlaps(db.Latest(), test.next, test.next.Nodes), checkRepositories(db.Latest(), test.next))
		if errors.Is(err, cluster.ErrConflict) != test.refused {
			t.Errorf("%s beside %s: %v", test.next.Source(), test.old.Source(), err)
		}
	}
}
