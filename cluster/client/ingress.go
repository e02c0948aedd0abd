package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Ingress shows the cluster's HTTPS ingress.
func (c *Client) Ingress(ctx context.Context) (api.Ingress, error) {
	return get[api.Ingress](ctx, c, "ingress", nil)
}

// UpdateIngress enables, changes or disables the ingress.
func (c *Client) UpdateIngress(ctx context.Context, request api.UpdateIngress) (api.Ingress, error) {
	for _, list := range []**[]string{&request.Nodes, &request.TrustedProxies, &request.ProxyProtocol} {
		if *list != nil && **list == nil { // it would be sent as null, which keeps the old list
			*list = &[]string{}
		}
	}
	return exchange[api.Ingress](ctx, c, http.MethodPatch, "ingress", nil, request)
}

// CreateDomain grants the tenant a domain if the caller is an operator, and claims it otherwise.
func (c *Client) CreateDomain(ctx context.Context, request api.CreateDomain) (api.Domain, error) {
	return exchange[api.Domain](ctx, c, http.MethodPost, "domains", nil, request)
}

// Domains lists the tenant's domains.
func (c *Client) Domains(ctx context.Context) ([]api.Domain, error) {
	return all[api.Domain](ctx, c, "domains", nil)
}

// Domain shows one, by id or name.
func (c *Client) Domain(ctx context.Context, ref string) (api.Domain, error) {
	return get[api.Domain](ctx, c, "domains/"+url.PathEscape(ref), nil)
}

// DeleteDomain deletes a domain and its certificates. Its routes stop serving.
func (c *Client) DeleteDomain(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "domains/"+url.PathEscape(ref), nil, nil, nil)
}

// Routes lists the routes of the tenant's services.
func (c *Client) Routes(ctx context.Context) ([]api.Route, error) {
	routes, err := all[api.Route](ctx, c, "routes", nil)
	for i := range routes {
		routes[i].URL = LocalURLs(routes[i].URL)
	}
	return routes, err
}

// Route shows one, by id, or by host and path as in api.example.org/v1.
func (c *Client) Route(ctx context.Context, ref string) (api.Route, error) {
	route, err := get[api.Route](ctx, c, "routes/"+url.PathEscape(ingressURL(ref)), nil)
	route.URL = LocalURLs(route.URL)
	return route, err
}

// SetRoutes replaces the routes of a service.
func (c *Client) SetRoutes(ctx context.Context, service string, routes []cluster.Route) (api.Service, error) {
	return exchange[api.Service](ctx, c, http.MethodPut, servicePath(service)+"/routes", nil, api.SetRoutes{Routes: routes})
}

// ExplainRoute says what the ingress does with the requests for a URL, whose scheme is optional.
func (c *Client) ExplainRoute(ctx context.Context, target string) (api.RouteExplanation, error) {
	found, err := get[api.RouteExplanation](ctx, c, "route-explanation", values("url", ingressURL(target)))
	if found.Route != nil {
		found.Route.URL = LocalURLs(found.Route.URL)
	}
	for i := range found.Steps {
		found.Steps[i].Detail = LocalURLs(found.Steps[i].Detail)
	}
	return found, err
}

// Requests returns at most the given number of the newest requests of a service's routes.
func (c *Client) Requests(ctx context.Context, service string, most int) (api.Requests, error) {
	return get[api.Requests](ctx, c, servicePath(service)+"/requests", values("lines", strconv.Itoa(most)))
}
