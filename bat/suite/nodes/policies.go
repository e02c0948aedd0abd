package nodes

import (
	"context"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// compared is the number of nodes that a policy compares. In a larger cluster, pack can find a
// fuller node for a later instance.
const compared = 16

func policies(ctx context.Context, t *bat.T) {
	t.NeedNodes(ctx, 2)
	tenant := t.Tenant(ctx)
	policyOf := map[string]cluster.PlacementPolicy{
		"left":   cluster.PlaceRoundRobin,
		"right":  cluster.PlaceRoundRobin,
		"packed": cluster.PlacePack,
		"cheap":  cluster.PlaceEPVM,
	}
	for name, policy := range policyOf {
		workload := t.Cluster.SleeperOf(cluster.KindProcess, name)
		workload.Requirements.Placement = policy
		tenant.Workload(ctx, workload)
	}
	nodes := map[string][]string{} // by workload
	for _, name := range []string{"left", "right", "left", "right", "packed", "packed", "cheap"} {
		i := tenant.Active(ctx, tenant.Create(ctx, api.CreateInstances{Workload: name}))[0]
		nodes[name] = append(nodes[name], i.Node)
		if !strings.Contains(i.Explanation, "("+string(policyOf[name])+")") {
			t.Errorf("%s was not placed by %s: %s", i.Name, policyOf[name], i.Explanation)
		}
	}
	for _, name := range []string{"left", "right"} {
		if used := nodes[name]; used[0] == used[1] {
			t.Errorf("round-robin put both instances of %s on node %s", name, used[0])
		}
	}
	if used := slices.Compact(nodes["packed"]); len(used) > 1 && len(t.Nodes(ctx, cluster.Compute)) <= compared {
		t.Errorf("pack used the nodes %v, expected one", used)
	}
}
