package secret

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOnlyTheInstancesNodeGetsItsRegistrysLogin(t *testing.T) {
	f := newFixture(t)
	put := func(tenant, host, password string) uint64 {
		l, err := f.PutLogin(t.Context(), tenant, host, cluster.Credentials{User: "ann", Password: password})
		require.NoError(t, err)
		return l.Version
	}
	put("red", "ghcr.io", "other registry")
	put("blue", "docker.io", "other tenant")
	f.write(func(tx store.Tx) error {
		spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "shop/app:1"}
		return state.Instances.Put(tx, cluster.Instance{ID: "i", Name: "web", Tenant: "red", Node: "n1", Spec: spec})
	})
	if got, err := f.DeliverLogin(t.Context(), "n1", "i", "docker.io"); got != nil || err != nil {
		t.Errorf("without a login, the node got %v, %v", got, err)
	}
	if a, b, c := put("red", "docker.io", "old"), put("red", "index.docker.io", "new"), put("red", "docker.io", "new"); a != 1 || b != 2 || c != 2 {
		t.Errorf("the versions are %d, %d and %d", a, b, c)
	}
	if got, err := f.DeliverLogin(t.Context(), "n1", "i", "docker.io"); err != nil || *got != (cluster.Credentials{User: "ann", Password: "new"}) {
		t.Errorf("its node got %v, %v", got, err)
	}
	for node, registry := range map[string]string{"n2": "docker.io", "n1": "ghcr.io"} {
		if _, err := f.DeliverLogin(t.Context(), node, "i", registry); !errors.Is(err, cluster.ErrPermission) {
			t.Errorf("%s asked for %s and got %v", node, registry, err)
		}
	}
	for _, ended := range []bool{false, true} { // while its node pulls the image of its successor, and afterwards
		f.write(func(tx store.Tx) error {
			i, err := state.Instances.Get(tx, "i")
			i.Member.Pull = cluster.ImagePull{Revision: 2, Image: "ghcr.io/shop/app:2", Ended: ended}
			return errors.Join(err, state.Instances.Put(tx, i))
		})
		if got, err := f.DeliverLogin(t.Context(), "n1", "i", "ghcr.io"); (got == nil) != ended {
			t.Errorf("with an ended pull: %t, the node got %v, %v", ended, got, err)
		}
	}
	f.sealer, _ = newSealer(fixedKey(2))
	if _, err := f.DeliverLogin(t.Context(), "n1", "i", "docker.io"); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("under another key, the node got %v", err)
	}
}
