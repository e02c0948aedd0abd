package state

import (
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestKeptLogsAreBoundedForEachTenant(t *testing.T) {
	f := newFixture(t)
	node := cluster.Node{ID: uuid.NewString(), Features: cluster.Features()}
	f.must(func(tx store.Tx) error { return Nodes.Put(tx, node) })
	end := func(tenant string) (id string) {
		i := cluster.Instance{ID: uuid.NewString(), Tenant: tenant, Node: node.ID, Bound: true}
		f.must(func(tx store.Tx) error { return KeepLog(tx, i) })
		return LogOf(f.Latest(), i).ID()
	}
	has := func(when string, want int) {
		t.Helper()
		if got := KeptLogs.Len(f.Latest()); got != want {
			t.Fatalf("%s: %d logs, want %d", when, got, want)
		}
	}
	other, oldest := end(f.blue.ID), end(f.red.ID)
	for range 2*maxKeptLogs + 5 {
		end(f.red.ID)
	}
	has("during a mass deletion", 2*maxKeptLogs+1)
	require.NoError(t, TrimLogs(t.Context(), f.DB, time.Now()))
	if has("after it", maxKeptLogs+1); KeptLogs.Has(f.Latest(), oldest) || !KeptLogs.Has(f.Latest(), other) {
		t.Error("the wrong logs were removed")
	}
	require.NoError(t, TrimLogs(t.Context(), f.DB, time.Now().Add(cluster.KeptLogPeriod)))
	has("a day later", 0)
}
