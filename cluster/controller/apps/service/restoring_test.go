package service

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestUpdateWaitsForARestore(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("v1", stopFirst), 1)
		w.ok(w.put(container("broken", stopFirst), 1))
		w.run(10)
		w.expect("1:2.1/active")
		mark := func(id string) {
			i := w.instance("web-1")
			i.Restoring = id
			w.must(func(tx store.Tx) error {
				return errors.Join(state.Restores.Put(tx, cluster.Restore{ID: tenant, Tenant: tenant}), state.Instances.Put(tx, i))
			})
		}
		mark(tenant)
		w.run(90)
		w.expect("1:2.1/active")
		mark("")
		w.settle(rolledBack)
	})
}
