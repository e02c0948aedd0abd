package apiserver

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type listEvents struct {
	ForTenant
	Page
	Instance string    `query:"instance" maxLength:"64" doc:"id or name"`
	Node     string    `query:"node" maxLength:"64" doc:"id"`
	Service  string    `query:"service" maxLength:"64" doc:"id or name; includes the events of its instances"`
	Since    time.Time `query:"since"`
	Severity string    `query:"severity" enum:"info,warning,error" doc:"only events of at least this severity"`
	Order    string    `query:"order" enum:"oldest,newest" default:"oldest" doc:"which events come first"`
}

func (s *Server) registerEvents(to audiences) {
	handle(s, to.tenants, operation("list-events", http.MethodGet, "/events", "List events", "events"), s.listEvents)
	handle(s, to.tenants, operation("clear-events", http.MethodDelete, "/events", "Delete all events, or the named tenant's (operator)", "events"), s.clearEvents)
	handle(s, to.operators, operation("clear-tenant-events", http.MethodDelete, "/tenants/{ref}/events", "Delete one tenant's events (operator)", "events"),
		s.clearTenantEvents)
}

func (s *Server) listEvents(ctx context.Context, in *listEvents) (api.List[api.Event], error) {
	filter := usecase.EventFilter{Page: usecase.Page(in.Page), Instance: in.Instance, Node: in.Node, Since: in.Since, Severity: cluster.Severity(in.Severity)}
	// The events of a deleted instance are found by its id only.
	if in.Instance != "" {
		switch instance, err := s.config.Controller.Instance(ctx, scopeOf(ctx), in.Instance); {
		case err == nil:
			filter.Instance = instance.ID
		case !errors.Is(err, cluster.ErrNotFound):
			return api.List[api.Event]{}, err
		}
	}
	if in.Service != "" {
		row, err := usecase.FindRow(ctx, s.config.Controller, state.Services, scopeOf(ctx), in.Service)
		if err != nil {
			return api.List[api.Event]{}, err
		}
		filter.Service, filter.Members = row.ID, map[string]bool{}
		for i := range state.Instances.By(s.config.Controller.View(), state.ByService, row.ID) {
			filter.Members[i.ID] = true
		}
	}
	find := s.config.Controller.Events
	if in.Order == "newest" {
		find = s.config.Controller.LatestEvents
	}
	found, next, err := find(ctx, scopeOf(ctx), filter)
	return api.List[api.Event]{Items: list(found), Next: next}, err
}

func (s *Server) clearEvents(ctx context.Context, _ *struct{ ForTenant }) (api.Deleted, error) {
	count, err := s.config.Controller.ClearEvents(ctx, scopeOf(ctx))
	return api.Deleted{Count: count}, err
}

func (s *Server) clearTenantEvents(ctx context.Context, in *Named) (api.Deleted, error) {
	tenant, err := s.config.Controller.Tenant(ctx, usecase.Operator, in.Ref)
	if err != nil {
		return api.Deleted{}, err
	}
	count, err := s.config.Controller.ClearEvents(ctx, tenant.ID)
	return api.Deleted{Count: count}, err
}
