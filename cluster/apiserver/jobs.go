package apiserver

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func (s *Server) registerJobs(to audiences) {
	serveReads(s, to, controller.Of(s.config.Controller, state.Jobs), jobOf)
}

func jobOf(row cluster.Job) api.Job {
	return api.Job{ID: row.ID, Name: row.Name, Tenant: row.Tenant, Created: row.Created}
}
