package apiserver

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func (s *Server) registerSecrets(to audiences) {
	serveReads(s, to, controller.Of(s.config.Controller, state.Secrets), secretOf)
}

func secretOf(row cluster.Secret) api.Secret {
	return api.Secret{ID: row.ID, Name: row.Name, Tenant: row.Tenant, Created: row.Created}
}
