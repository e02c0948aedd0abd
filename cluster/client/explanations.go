package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster/api"
)

// ExplainInstance says why an instance is on its node, or has none.
func (c *Client) ExplainInstance(ctx context.Context, ref string) (api.InstanceExplanation, error) {
	return get[api.InstanceExplanation](ctx, c, "instances/"+url.PathEscape(ref)+"/explanation", nil)
}

// ExplainWorkloads says what would happen if instances of the workloads were created at once. It
// creates nothing. ErrUnavailable: the scheduler is not reachable, or too old.
func (c *Client) ExplainWorkloads(ctx context.Context, workloads ...api.ExplainWorkload) ([]api.WorkloadExplanation, error) {
	list, err := exchange[api.List[api.WorkloadExplanation]](ctx, c, http.MethodPost, "explanations", nil, api.ExplainWorkloads{Workloads: workloads})
	return list.Items, err
}
