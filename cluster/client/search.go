package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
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
	page, err := get[api.List[api.Instance]](ctx, c, "instances", query)
	if err == nil && page.Total < len(page.Items) { // the controller has ignored the query
		return api.List[api.Instance]{}, c.cannotSearch()
	}
	if filter.ignoredBy(page.Items) {
		return api.List[api.Instance]{}, c.tooOld("services and jobs")
	}
	return page, err
}

// DeleteMatchingInstances deletes the tenant's instances that SearchInstances finds with the same
// filter and search, and returns their number.
func (c *Client) DeleteMatchingInstances(ctx context.Context, filter InstanceFilter, search string) (int, error) {
	if err := filter.checkDeletion(search); err != nil {
		return 0, err
	}
	if search == "" {
		return c.DeleteInstances(ctx, filter)
	}
	// An older controller would ignore the search and delete too much. It refuses a list of states,
	// so the request always has one.
	states := cmp.Or(filter.State, "pending,scheduled,starting,active,stopping,stopped,exited,failed,missing,deleting")
	filter.State = states + "," + states
	query := filter.values()
	query.Set("search", search)
	deleted, err := exchange[api.Deleted](ctx, c, http.MethodDelete, "instances", query, nil)
	if errors.Is(err, cluster.ErrInvalid) {
		err = cmp.Or(c.CheckSearch(ctx), err)
	}
	return deleted.Count, err
}

// CheckSearch returns an error if the controller is too old for the calls that search, sort or
// count. Such a controller answers LatestEvents with the oldest events.
func (c *Client) CheckSearch(ctx context.Context) error {
	_, err := c.Summary(ctx)
	if noSuchRoute(err) {
		return c.cannotSearch()
	}
	return err
}

// noSuchRoute tells a route that the controller lacks from a missing resource.
func noSuchRoute(err error) bool {
	problem, ok := errors.AsType[*api.Problem](err)
	return ok && problem.Status == http.StatusNotFound && problem.Kind == ""
}

func (c *Client) cannotSearch() error {
	return failed(cluster.ErrInvalid, "the controller at %s is too old to search and sort; ask an operator to upgrade it", c.Address())
}

func (c *Client) tooOld(feature string) error {
	return failed(cluster.ErrInvalid, "the controller at %s is too old for %s; ask an operator to upgrade it", c.Address(), feature)
}

// Summary counts instances.
func (c *Client) Summary(ctx context.Context) (api.Summary, error) {
	return get[api.Summary](ctx, c, "summary", nil)
}

// LatestEvents returns up to limit events, newest first. severity is the lowest to include, and
// after is the Next of the previous page; both may be empty.
func (c *Client) LatestEvents(ctx context.Context, filter EventFilter, severity, after string, limit int) (api.List[api.Event], error) {
	return get[api.List[api.Event]](ctx, c, "events", values("order", "newest", "instance", filter.Instance, "node", filter.Node,
		"service", filter.Service, "severity", severity, "after", after, "limit", strconv.Itoa(limit)))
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
