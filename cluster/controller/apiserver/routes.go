package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/sorting"
)

type ofRoute struct {
	ForTenant
	Ref string `path:"ref" maxLength:"2048" doc:"id, or host and path with %2F for each slash"`
}

type setRoutes struct {
	ForTenant
	Named
	Matching
	Body api.SetRoutes
}

type explainRoute struct {
	ForTenant
	URL string `query:"url" required:"true" maxLength:"2048" doc:"its scheme is optional"`
}

// schemaName tells cluster.Route from api.Route in the OpenAPI document.
func schemaName(t reflect.Type, hint string) string {
	if t == reflect.TypeFor[cluster.Route]() {
		return "RouteSpec"
	}
	return huma.DefaultSchemaNamer(t, hint)
}

func (s *Server) registerRoutes(to audiences) {
	const tag = "routes"
	handle(s, to.tenants, operation("list-routes", http.MethodGet, "/routes", "List the routes of the tenant's services", tag), s.listRoutes)
	handle(s, to.tenants, operation("get-route", http.MethodGet, "/routes/{ref}", "Show one route", tag), s.getRoute)
	handle(s, to.tenants, operation("explain-route", http.MethodGet, "/route-explanation", "Explain what the ingress does with a URL", tag), s.explainRoute)
	handleThing(s, to.tenants, operation("set-routes", http.MethodPut, "/services/{ref}/routes", "Replace the routes of a service, which restarts nothing", tag),
		s.setRoutes, s.serviceOf)
}

func (s *Server) listRoutes(ctx context.Context, in *pageOfTenant) (page api.List[api.Route], err error) {
	type keyed struct {
		id string
		route.Resolved
	}
	err = s.readIngress(ctx, func(r store.Reader, o *route.Observer) {
		all := each(route.Of(r, scopeOf(ctx)), func(one route.Resolved) keyed { return keyed{one.ID(), one} })
		sorting.Sort(all, func(a, b keyed) int { return strings.Compare(a.id, b.id) })
		all, page.Next = usecase.Paged(all, usecase.Page(in.Page), func(one keyed) string { return one.id })
		page.Items = each(all, func(one keyed) api.Route { return routeOf(o.Status(one.Resolved)) })
	})
	return page, err
}

func (s *Server) getRoute(ctx context.Context, in *ofRoute) (shown api.Route, err error) {
	unread := s.readIngress(ctx, func(r store.Reader, o *route.Observer) {
		var found route.Resolved
		if found, err = route.Find(r, scopeOf(ctx), in.Ref); err == nil {
			shown = routeOf(o.Status(found))
		}
	})
	return shown, cmp.Or(unread, err)
}

func (s *Server) explainRoute(ctx context.Context, in *explainRoute) (shown api.RouteExplanation, err error) {
	var found route.Explanation
	unread := s.readIngress(ctx, func(_ store.Reader, o *route.Observer) {
		found, err = o.Explain(ctx, s.config.Resolver, scopeOf(ctx), in.URL)
	})
	if shown.Steps = each(found.Steps, func(step route.Step) api.RouteStep { return api.RouteStep(step) }); found.Route != nil {
		shown.Route = new(routeOf(*found.Route))
	}
	return shown, cmp.Or(unread, err)
}

func (s *Server) setRoutes(ctx context.Context, in *setRoutes) (cluster.Service, error) {
	if err := s.keepLogIns(ctx, scopeOf(ctx), in.Ref, in.Body.Routes); err != nil {
		return cluster.Service{}, err
	}
	return s.config.Controller.SetRoutes(ctx, scopeOf(ctx), in.Ref, in.Body.Routes, in.match()...)
}

// keepLogIns refuses routes that look as if an older client had read them and sent them back.
func (s *Server) keepLogIns(ctx context.Context, scope, ref string, routes []cluster.Route) error {
	if len(routes) == 0 || slices.ContainsFunc(routes, cluster.Route.Authenticates) || callOf(ctx).request.Header.Get(api.KnowsRouteOptionsHeader) != "" {
		return nil
	}
	stored, _ := usecase.FindRow(ctx, s.config.Controller, state.Services, scope, ref) // the change reports a missing one
	if slices.ContainsFunc(stored.Spec.Routes, cluster.Route.Authenticates) {
		return state.Conflictf("this would remove the password or forward_auth from the routes of service %s; upgrade your client, or confirm it with the header `%s: true`",
			stored.Name, api.KnowsRouteOptionsHeader)
	}
	return nil
}

func routeOf(status route.Status) api.Route {
	shown := api.Route{
		ID:        status.ID(),
		Name:      status.Name(),
		Tenant:    status.Service.Tenant,
		Service:   status.Service.Name,
		Project:   status.Service.Spec.Project,
		URL:       status.URL(),
		Route:     status.Route,
		State:     status.State,
		Cause:     status.Cause,
		Reason:    status.Reason,
		Ready:     status.Ready,
		Attention: status.Concern,
	}
	if status.Issued != (route.Certificate{}) {
		shown.Issued = new(api.RouteCertificate(status.Issued))
	}
	return shown
}

// routeSummaries replace the reasons that may quote a node, a CA or the operator's DNS hook.
var routeSummaries = map[cluster.Cause]string{
	cluster.CauseNoIngress: "the ingress needs an operator's attention",
	cluster.CauseCA:        "its certificate cannot be ordered",
}

func redactRouteReason(cause cluster.Cause, reason string) string {
	return summarized(reason, cmp.Or(routeSummaries[cause], reason))
}

func redactRouteConcern(c cluster.Concern) cluster.Concern {
	c.Detail = redactRouteReason(c.Cause, c.Detail)
	return c
}

func redactRoute(r api.Route) api.Route {
	r.Reason = redactRouteReason(r.Cause, r.Reason)
	if r.Attention != nil {
		r.Attention = new(redactRouteConcern(*r.Attention))
	}
	return r
}

func redactRouteExplanation(e api.RouteExplanation) api.RouteExplanation {
	if e.Route != nil {
		e.Route = new(redactRoute(*e.Route))
	}
	e.Steps = each(e.Steps, func(step api.RouteStep) api.RouteStep {
		step.Detail = redactRouteReason(step.Cause, step.Detail)
		return step
	})
	return e
}
