// Package smoke is a quick check of a cluster.
package smoke

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "smoke", Summary: "a quick check of the basics", Tests: []bat.Test{
		{
			Name:        "Workloads",
			Summary:     "Workloads can be created and listed.",
			Description: "Creates a workload, and lists the workloads with the CLI.",
			Expected:    "The new one is listed. Each has an id, a name and a kind.",
			Run:         workloads,
		},
		{
			Name:        "Nodes",
			Summary:     "There are nodes for instances and for CNCIs.",
			Description: "Lists the nodes as an operator.",
			Expected:    "At least one ready node has the role compute, and one the role network.",
			Run:         nodes,
		},
		{
			Name:        "TwoTenants",
			Summary:     "A tenant's containers reach each other by name, and other tenants do not see them.",
			Description: "Creates two containers in one tenant and one in another, pings from inside, and deletes them.",
			Expected:    "All become active. Names resolve only within their tenant. After deletion nothing is listed or counted.",
			Run:         twoTenants,
		},
		{
			Name:        "Machine",
			Summary:     "A VM boots, is reachable on its published ports, and accepts its SSH keys.",
			Description: "Starts a VM with a key from its workload and a key stored by its tenant. Publishes SSH on the CNCI and on an external IP, and connects from a container. On the cluster's own machine, also logs in with both keys and an unknown one, and opens the serial console.",
			Expected:    "The guest answers at its address. Both keys are accepted, and the unknown one is refused. The console has a shell.",
			StartsVMs:   true,
			Run:         machine,
		},
	}}
}

func workloads(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	own := tenant.Workload(ctx, t.Sleeper("listed"))
	var list struct{ Items []api.Workload }
	t.Ciao(ctx, tenant.ID, "list", "workloads", "-o", "json").JSON(t, "ciao list workloads", &list)
	for _, workload := range list.Items {
		if workload.ID == "" || workload.Name == "" || workload.Kind == "" {
			t.Errorf("a workload lacks its id, name or kind: %+v", workload)
		}
	}
	if !slices.ContainsFunc(list.Items, func(w api.Workload) bool { return w.ID == own.ID }) {
		t.Errorf("the new workload is not among the %d listed", len(list.Items))
	}
}

func nodes(ctx context.Context, t *bat.T) {
	found := t.Nodes(ctx, "")
	ready := map[cluster.NodeRole]int{}
	for _, node := range found {
		for _, role := range node.Roles {
			if node.State == cluster.NodeReady {
				ready[role]++
			}
		}
	}
	if ready[cluster.Compute] == 0 || ready[cluster.Network] == 0 {
		t.Errorf("of %d nodes, %d are ready for instances and %d for CNCIs; both must be at least 1", len(found), ready[cluster.Compute], ready[cluster.Network])
	}
}

func twoTenants(ctx context.Context, t *bat.T) {
	blue, green := t.Tenant(ctx), t.Tenant(ctx)
	var created, lonely []api.Instance
	t.Together(
		func() { created = blue.ManySleepers(ctx, "node", 2) },
		func() { lonely = green.Sleepers(ctx, "lonely") })
	t.Together(
		func() {
			blue.Probe(ctx,
				bat.Works("the other instance answers by address", "ping -c 1 -W 2 "+created[0].Addresses[0].String()),
				bat.Works("the other instance answers by name", "ping -c 1 -W 2 node-1"))
		},
		func() { green.Probe(ctx, bat.Refused("the other tenant's name does not resolve", "nslookup node-1")) })
	if there := green.List(ctx); len(there) != 2 {
		t.Errorf("the second tenant has %d instances listed, expected its own two", len(there))
	}
	t.Together(
		func() { blue.Delete(ctx, blue.List(ctx)...) },
		func() { green.Delete(ctx, lonely...) })
	if left := blue.List(ctx); len(left) != 0 {
		t.Errorf("%d instances are left after all were deleted", len(left))
	}
	blue.UsesNothing(ctx, "after all was deleted")
}
