package apiserver

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func (s *Server) registerServices(to audiences) {
	serveReads(s, to, controller.Of(s.config.Controller, state.Services), serviceOf)
}

func serviceOf(row cluster.Service) api.Service {
	return api.Service{ID: row.ID, Name: row.Name, Tenant: row.Tenant, Created: row.Created}
}
