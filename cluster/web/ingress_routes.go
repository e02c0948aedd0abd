package web

import (
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var routePages = pagesOf(linkedRoutes(), nounPages{
	word:     "route",
	byID:     true, // two services may ask for one host and path
	about:    "A route serves a service over HTTPS at a host name, with a certificate that the cluster renews.",
	example:  []string{"update", "service", "web", "--host", "shop.example.org"},
	create:   "Add route",
	creation: "set-routes",
	columns:  "name, state, service, expires, url",
	watch:    []string{"service"},
	template: "route.html",
}, itemHooks[api.Route]{
	buttons: routeButtons,
	more:    diagnoseRoute,
})

// linkedRoutes gives the port a column of its own, so that the service's name can be a link.
func linkedRoutes() nouns.Noun[api.Route] {
	n := nouns.Routes
	n.Values, n.Details = maps.Clone(n.Values), strings.Replace(n.Details, "service, ", "service, port, ", 1)
	n.Values["service"] = func(r api.Route) string { return r.Service }
	n.Values["port"] = func(r api.Route) string { return nonzero(r.Port) }
	return n
}

// ingressRoutes registers the pages of routes, domains and the ingress.
func (s *Site) ingressRoutes() {
	routePages.register(s)
	s.form("/new/route", newRouteForm, addRoute)
	s.form("/routes/{ref}/edit", editRouteForm, editRoute)
	s.action("/t/{tenant}/routes/{ref}/delete", removeRoute, nil)
	domainPages.register(s)
	s.form("/new/domain", newDomainForm, createDomain)
	s.page("/ingress", ingressPage)
	s.page("/ingress/edit", ingressForm)
	s.action("/ingress/edit", updateIngress, ingressForm)
}

func routeButtons(r *request, route api.Route) []button {
	if r.Tenant.ID == "" || r.PathValue("ref") == "" {
		return nil
	}
	return []button{
		{Label: "Edit", Path: r.Path("routes", route.ID, "edit"), Class: "primary", operation: "set-routes"},
		{Label: "Remove…", Path: r.Path("routes", route.ID, "delete"), Post: true, Class: "danger", operation: "set-routes"},
	}
}

// routeDiagnosis is .Data.More of route.html. The page is useful without its steps and requests, so
// their errors are only shown.
type routeDiagnosis struct {
	Remedy *link // the page at which the caller can end the wait

	Steps        []api.RouteStep
	StepsProblem string

	Logged          bool                    // the page has the section of requests
	Requests        []cluster.RequestRecord // the newest first
	Missing         []string                // ingress nodes that did not answer
	RequestsProblem string
}

// Numbers of a service's requests that are read, and of those of one route that are shown.
const (
	readRequests  = 200
	shownRequests = 30
)

func diagnoseRoute(r *request, route api.Route) (any, error) {
	d := routeDiagnosis{Remedy: r.remedyFor(route)}
	explanation, err := r.Client.ExplainRoute(r.Context(), route.URL)
	if d.Steps = explanation.Steps; err != nil {
		d.StepsProblem = r.problemOf(err).Detail
	}
	if d.Logged = r.May("list-requests") && (route.State == cluster.RouteServing || route.Cause == cluster.CauseUnready); !d.Logged {
		return d, nil
	}
	requests, err := r.Client.Requests(r.Context(), route.Service, readRequests)
	if d.Missing = requests.Missing; err != nil {
		d.RequestsProblem = r.problemOf(err).Detail
	}
	for _, one := range slices.Backward(requests.Items) {
		if one.Host == route.Host && strings.HasPrefix(one.Path+"/", route.Path+"/") && len(d.Requests) < shownRequests {
			d.Requests = append(d.Requests, one)
		}
	}
	return d, nil
}

func (r *request) remedyFor(route api.Route) *link {
	switch {
	case route.Cause == cluster.CauseNoDomain && r.May("create-domain"):
		return &link{Title: "Add its domain, or see why that is pending", Path: r.Path("domains")}
	case (route.Cause == cluster.CauseNoIngress || route.Cause == cluster.CauseCA) && r.May("update-ingress"):
		return &link{Title: "Check the ingress", Path: "/ingress"}
	case route.Cause == cluster.CauseUnready:
		return &link{Title: "Open its service", Path: r.Path("services", route.Service)}
	case route.Cause == cluster.CauseCertificate && route.Certificate != "":
		return &link{Title: "Update its secret", Path: r.Path("secrets")}
	}
	return nil
}

// routesOf returns the routes of some services by service name. It asks only if they have any.
func (r *request) routesOf(services ...api.Service) (map[string][]api.Route, error) {
	if !slices.ContainsFunc(services, func(s api.Service) bool { return len(s.Routes) > 0 }) {
		return nil, nil
	}
	all, err := r.Client.Routes(r.Context())
	routes := map[string][]api.Route{}
	for _, route := range all {
		routes[route.Service] = append(routes[route.Service], route)
	}
	return routes, err
}
