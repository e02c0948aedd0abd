package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type listRequests struct {
	ForTenant
	Named
	Lines int `query:"lines" default:"100" minimum:"1" maximum:"1000" doc:"how many of the newest to return"`
}

func (s *Server) registerRequests(to audiences) {
	handle(s, to.tenants, operation("list-requests", http.MethodGet, "/services/{ref}/requests", "List the newest requests of a service's routes", "services"),
		s.listRequests)
}

func (s *Server) listRequests(ctx context.Context, in *listRequests) (api.Requests, error) {
	c := s.config.Controller
	row, err := usecase.FindRow(ctx, c, state.Services, scopeOf(ctx), in.Ref)
	if err != nil {
		return api.Requests{}, err
	}
	records, missing := route.Requests(ctx, c.View(), c.RequestLog, row, in.Lines)
	return api.Requests{Items: list(records), Missing: missing}, nil
}
