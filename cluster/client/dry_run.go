package client

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
)

// DryRun returns the requests that would be refused, and creates nothing. ErrNotFound: the
// controller is of a release without dry runs.
func (c *Client) DryRun(ctx context.Context, requests api.DryRun) ([]api.DryRunRefusal, error) {
	refused, err := exchange[api.List[api.DryRunRefusal]](ctx, c, http.MethodPost, "dry-runs", nil, requests)
	return refused.Items, err
}
