package usecase

import (
	"cmp"
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Names maps ids to the names that one of the scopes may see, and leaves other ids out.
//
// Every scope gets the name of a node whose id it knows. A tenant learns only the ids of nodes that
// its own resources were or would be placed on, and Traces names those nodes too.
func (c *Controller) Names(ctx context.Context, scopes, ids []string) (map[string]string, error) {
	return read(ctx, c, func(r store.Reader) (map[string]string, error) {
		names := map[string]string{}
		for _, id := range ids {
			for _, scope := range scopes {
				if name := nameOf(r, scope, id); name != "" {
					names[id] = name
				}
			}
		}
		return names, nil
	})
}

func nameOf(r store.Reader, scope, id string) string {
	if !cluster.ValidID(id) {
		return ""
	}
	if node, err := state.Nodes.Get(r, id); err == nil {
		return node.Hostname
	}
	if tenant, err := state.Tenants.Get(r, id); err == nil && (scope == Operator || scope == id) {
		return tenant.Name
	}
	return cmp.Or(
		ownedName(r, state.Instances, scope, id),
		ownedName(r, state.Volumes, scope, id),
		ownedName(r, state.Workloads, scope, id),
		ownedName(r, state.Images, scope, id),
	)
}

func ownedName[T any](r store.Reader, noun *state.Owned[T], scope, id string) string {
	row, err := noun.Find(r, scope, id)
	if err != nil {
		return ""
	}
	return noun.Meta(row).Name
}
