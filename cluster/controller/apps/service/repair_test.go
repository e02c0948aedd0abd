package service

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestOutgrownInstanceWaitsForAUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(complete, container("v1", stopFirst), 1)
		edit(w, state.Instances.Table, w.instance("web-1").ID, func(i *cluster.Instance) { i.State, i.Cause = cluster.Failed, cluster.CauseOutgrown })
		w.run(600)
		w.expect("1:1.1/failed")
	})
}
