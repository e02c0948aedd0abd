package apiserver

import (
	"context"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
)

type listEvents struct {
	ForTenant
	Page
	Instance string    `query:"instance" maxLength:"64" doc:"id or name"`
	Node     string    `query:"node" maxLength:"64" doc:"id"`
	Since    time.Time `query:"since"`
}

func (s *Server) registerEvents(to audiences) {
	handle(s, to.tenants, operation("list-events", http.MethodGet, "/events", "List events, oldest first", "events"), s.listEvents)
	handle(s, to.operators, operation("clear-events", http.MethodDelete, "/events", "Delete all events (operator)", "events"), s.clearEvents)
}

func (s *Server) listEvents(ctx context.Context, in *listEvents) (api.List[api.Event], error) {
	filter := controller.EventFilter{Page: controller.Page(in.Page), Instance: in.Instance, Node: in.Node, Since: in.Since}
	// by name if there is such an instance; the events of one that is gone are found by its id
	if in.Instance != "" {
		if instance, err := s.config.Controller.Instance(ctx, scopeOf(ctx), in.Instance); err == nil {
			filter.Instance = instance.ID
		}
	}
	found, next, err := s.config.Controller.Events(ctx, scopeOf(ctx), filter)
	return api.List[api.Event]{Items: list(found), Next: next}, err
}

func (s *Server) clearEvents(ctx context.Context, _ *struct{}) (api.Deleted, error) {
	count, err := s.config.Controller.ClearEvents(ctx)
	return api.Deleted{Count: count}, err
}
