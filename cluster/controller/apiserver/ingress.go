package apiserver

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerIngress(to audiences) {
	handle(s, to.everybody, operation("get-ingress", http.MethodGet, "/ingress", "Show the ingress; tenants see only its addresses", "ingress"), s.getIngress)
	handle(s, to.operators, operation("update-ingress", http.MethodPatch, "/ingress", "Enable, change or disable the ingress", "ingress"), s.updateIngress)

	const tag = "domains"
	handle(s, to.oneTenant, operation("create-domain", http.MethodPost, "/domains", "Claim a domain, or grant it as an operator", tag), s.createDomain)
	handle(s, to.tenants, operation("list-domains", http.MethodGet, "/domains", "List the tenant's domains", tag), s.listDomains)
	handleThing(s, to.tenants, operation("get-domain", http.MethodGet, "/domains/{ref}", "Show one domain", tag), s.getDomain, s.domainOf)
	handleEmpty(s, to.tenants, operation("delete-domain", http.MethodDelete, "/domains/{ref}", "Delete a domain, which ends its routes", tag), s.deleteDomain)
	watchAs(s, usecase.ChangeKind(state.Domains.Any.Kind()), s.domainOf)
}

func (s *Server) ingress() route.Manager {
	return route.Manager{Controller: s.config.Controller, CheckAddress: usecase.CheckFloatingAddress, Seal: s.config.Secrets.SealKey}
}

// readIngress runs a query on the current state of the ingress.
func (s *Server) readIngress(ctx context.Context, query func(store.Reader, *route.Observer)) error {
	return s.config.Controller.Read(ctx, func(r store.Reader) { query(r, route.Observe(r, s.config.Secrets, time.Now())) })
}

func (s *Server) getIngress(ctx context.Context, _ *struct{}) (shown api.Ingress, err error) {
	err = s.readIngress(ctx, func(_ store.Reader, o *route.Observer) {
		if shown = ingressOf(o); !callerOf(ctx).Operator {
			shown = api.Ingress{Enabled: shown.Enabled, Addresses: shown.Addresses}
		}
	})
	return shown, err
}

func (s *Server) updateIngress(ctx context.Context, in *struct{ Body api.UpdateIngress }) (api.Ingress, error) {
	if err := s.ingress().Update(ctx, route.Update(in.Body)); err != nil {
		return api.Ingress{}, err
	}
	return s.getIngress(ctx, nil)
}

func ingressOf(o *route.Observer) api.Ingress {
	settings := o.Settings
	shown := api.Ingress{
		Enabled:        settings.Enabled(),
		Addresses:      list(o.Addresses()),
		Nodes:          each(o.Nodes, ingressNodeOf),
		Address:        settings.Address,
		TrustedProxies: each(settings.TrustedProxies, netip.Prefix.String),
		ProxyProtocol:  each(settings.ProxyProtocol, netip.Prefix.String),
		EABKeyID:       settings.EABKeyID,
		AcceptedTerms:  settings.AcceptedTerms,
		Email:          settings.Email,
		ACMEDirectory:  settings.ACMEDirectory,
		ACMECA:         settings.ACMECA,
		DNSHook:        settings.DNSHook,
		Attention:      o.Concern(),
	}
	if web, served := o.Web(); served {
		shown.Web = new(routeOf(web))
	}
	return shown
}

func ingressNodeOf(n route.NodeStatus) api.IngressNode {
	shown := api.IngressNode{ID: n.Node, Hostname: n.Hostname, Addresses: list(n.Addresses), State: cluster.RouteWaiting, Reason: n.Reason(), HoldsAddress: n.HoldsAddress}
	if n.Serves() {
		shown.State = cluster.RouteServing
	}
	return shown
}

func (s *Server) createDomain(ctx context.Context, in *creation[api.CreateDomain]) (api.Domain, error) {
	create := s.ingress().Claim
	if callerOf(ctx).Operator {
		create = s.ingress().Grant
	}
	created, err := create(ctx, scopeOf(ctx), in.Body.Name, in.Body.Wildcard)
	if err != nil {
		return api.Domain{}, err
	}
	return s.domainOf(created), nil
}

func (s *Server) listDomains(ctx context.Context, in *pageOfTenant) (api.List[api.Domain], error) {
	found, next, err := usecase.ListRows(ctx, s.config.Controller, state.Domains, scopeOf(ctx), usecase.Page(in.Page))
	routes := route.Dependents(s.config.Controller.View(), scopeOf(ctx))
	return api.List[api.Domain]{Items: each(found, func(d cluster.Domain) api.Domain { return domainWith(d, routes) }), Next: next}, err
}

func (s *Server) getDomain(ctx context.Context, in *ofTenant) (cluster.Domain, error) {
	return usecase.FindRow(ctx, s.config.Controller, state.Domains, scopeOf(ctx), route.DomainRef(in.Ref))
}

func (s *Server) deleteDomain(ctx context.Context, in *changeOfTenant) error {
	return usecase.DeleteRow(ctx, s.config.Controller, state.Domains, scopeOf(ctx), route.DomainRef(in.Ref), in.match()...)
}

func (s *Server) domainOf(d cluster.Domain) api.Domain {
	if d.ID == "" { // it was not found
		return api.Domain{}
	}
	return domainWith(d, route.Dependents(s.config.Controller.View(), d.Tenant))
}

func domainWith(d cluster.Domain, routes map[string]int) api.Domain {
	shown := api.Domain{ID: d.ID, Name: d.Name, Tenant: d.Tenant, State: api.DomainActive, Wildcard: d.Wildcard, Routes: routes[d.ID], Created: d.Created}
	if d.Pending {
		shown.State, shown.Reason, shown.Record, shown.Value = api.DomainPending, route.PendingReason(d), d.Record(), d.Token
	}
	return shown
}
