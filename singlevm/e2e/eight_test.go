package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// A tenant has an instance on each of eight nodes, and each reaches every other one, also when a
// node has gone and another has come. Their traffic goes directly from node to node.
func TestMachineEightNodes(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	const count = 8
	m := newMachine(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	m.must("setup", "--nodes", fmt.Sprint(count))
	blue := m.user(singlevm.OperatorName).ForTenant("blue")
	all := m.onEachNode(ctx, blue, count)
	m.reachEachOther(all)

	const gone = 5 // neither the first nor the last
	i := gone - 1
	if _, err := blue.DeleteInstance(ctx, all[i].ID); err != nil {
		t.Fatal(err)
	}
	m.gone(ctx, blue, all[i:i+1])
	m.must("node", "remove", fmt.Sprint(gone))
	m.reachEachOther(slices.Concat(all[:i], all[i+1:]))

	m.must("node", "add")
	next, err := blue.CreateInstances(ctx, api.CreateInstances{Workload: all[i].Workload, Name: "next"})
	if err != nil {
		t.Fatal(err)
	}
	all[i] = m.active(ctx, blue, next)[0]
	m.reachEachOther(all)
	m.forwardDirectly(ctx, blue, all)
	m.cleanup()
	m.restored("eight nodes and cleanup")
}

// reachEachOther waits until each instance reaches all others by their addresses.
func (m *machine) reachEachOther(instances []api.Instance) {
	m.Helper()
	for _, from := range instances {
		inside := m.inside(from)
		for _, to := range instances {
			// -w: until it answers
			if out, err := inside.Try("ping", "-c", "1", "-w", "20", to.Addresses[0].String()); err != nil {
				m.Errorf("%s does not reach %s: %v: %s", from.Name, to.Name, err, out)
			}
		}
	}
}
