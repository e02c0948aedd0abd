package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster/api"
)

func jobPath(ref string) string { return "jobs/" + url.PathEscape(ref) }

// Jobs lists the tenant's jobs.
func (c *Client) Jobs(ctx context.Context) ([]api.Job, error) {
	return all[api.Job](ctx, c, "jobs", nil)
}

// Job shows one, by id or name.
func (c *Client) Job(ctx context.Context, ref string) (api.Job, error) {
	return get[api.Job](ctx, c, jobPath(ref), nil)
}

// PutJob creates a job or makes it match, and says what that changed.
func (c *Client) PutJob(ctx context.Context, name string, request api.PutJob) (api.Applied, error) {
	return exchange[api.Applied](ctx, c, http.MethodPut, jobPath(name), nil, request)
}

// DeleteJob begins to delete a job with its runs and their logs.
func (c *Client) DeleteJob(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, jobPath(ref), nil, nil, nil)
}
