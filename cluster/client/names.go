package client

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
)

// Names maps ids of nodes, tenants, instances, workloads, volumes and images to their names. It
// leaves out ids that are unknown, have no name, or belong to another tenant.
func (c *Client) Names(ctx context.Context, ids []string) (map[string]string, error) {
	names := map[string]string{}
	for some := range slices.Chunk(ids, api.MaxNames) {
		found, err := exchange[api.Names](ctx, c, http.MethodPost, "names", nil, api.FindNames{IDs: some})
		if err != nil {
			return nil, err
		}
		maps.Copy(names, found.Names)
	}
	return names, nil
}
