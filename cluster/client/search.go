package client

import (
	"cmp"
	"context"
	"net/url"
	"strconv"

	"github.com/ciaocloud/ciao/cluster/api"
)

// Query selects one page of a searched and sorted list.
type Query struct {
	Search string // words that must all occur
	Sort   string // a field, with a leading - for descending order; the default is name
	Offset int
	Limit  int // 0 is all
}

// SearchInstances returns one page of the matching instances, and their total number.
func (c *Client) SearchInstances(ctx context.Context, filter InstanceFilter, q Query) (api.List[api.Instance], error) {
	query := filter.values()
	query.Set("search", q.Search)
	query.Set("sort", cmp.Or(q.Sort, "name"))
	query.Set("offset", strconv.Itoa(q.Offset))
	query.Set("limit", strconv.Itoa(q.Limit))
	return get[api.List[api.Instance]](ctx, c, "instances", query)
}

// Summary counts instances.
func (c *Client) Summary(ctx context.Context) (api.Summary, error) {
	return get[api.Summary](ctx, c, "summary", nil)
}

// LatestEvents returns up to limit events, newest first. severity is the lowest to include, and
// after is the Next of the previous page; both may be empty.
func (c *Client) LatestEvents(ctx context.Context, filter EventFilter, severity, after string, limit int) (api.List[api.Event], error) {
	return get[api.List[api.Event]](ctx, c, "events", values("order", "newest", "instance", filter.Instance, "node", filter.Node,
		"severity", severity, "after", after, "limit", strconv.Itoa(limit)))
}

// InstanceHistory returns an instance's usage during api.LastHour or api.LastDay.
func (c *Client) InstanceHistory(ctx context.Context, ref, period string) (api.History, error) {
	return get[api.History](ctx, c, "instances/"+url.PathEscape(ref)+"/history", values("period", period))
}

// History returns the usage of the tenant's instances, or of all for an operator.
func (c *Client) History(ctx context.Context, period string) (api.History, error) {
	return get[api.History](ctx, c, "history", values("period", period))
}

// NodeHistory returns the usage of a node's instances.
func (c *Client) NodeHistory(ctx context.Context, ref, period string) (api.History, error) {
	return get[api.History](ctx, c, "nodes/"+url.PathEscape(ref)+"/history", values("period", period))
}
