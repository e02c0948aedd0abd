package client

import (
	"context"
	"strconv"

	"github.com/ciaocloud/ciao/cluster/api"
)

// AuditFilter selects audit records. Empty fields select all.
type AuditFilter struct {
	User   string // the caller's name
	Result string // api.AuditOK, api.AuditRefused or api.AuditFailed
	Search string // words that must all occur
	After  string // the Next of the previous page
	Limit  int
}

// Audit returns one page of the tenant's audit log, newest first, and the number of matching
// records. An operator who names no tenant gets the records of all tenants and of the cluster.
func (c *Client) Audit(ctx context.Context, filter AuditFilter) (api.List[api.AuditRecord], error) {
	return get[api.List[api.AuditRecord]](ctx, c, "audit", values("user", filter.User, "result", filter.Result,
		"search", filter.Search, "after", filter.After, "limit", strconv.Itoa(filter.Limit)))
}
