package apiserver

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerNames(to audiences) {
	handle(s, to.everybody, action("find-names", "/names", "Look up the names of ids; this changes nothing", "names"), s.findNames)
}

func (s *Server) findNames(ctx context.Context, in *struct{ Body api.FindNames }) (api.Names, error) {
	who := callerOf(ctx)
	scopes := who.Tenants()
	if who.Operator {
		scopes = []string{usecase.Operator}
	}
	names, err := s.config.Controller.Names(ctx, scopes, in.Body.IDs)
	return api.Names{Names: names}, err
}
