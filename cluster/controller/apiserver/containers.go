package apiserver

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type stopInstance struct {
	ForTenant
	Named
	Matching
	Grace string `query:"grace" maxLength:"32" doc:"a duration such as 10s, which replaces the workload's stop_grace for this stop; 0s kills it at once"`
}

type signalInstance struct {
	ForTenant
	Named
	Body api.SignalInstance
}

type execDetached struct {
	ForTenant
	Named
	Body api.ExecDetached
}

func (s *Server) registerContainers(to audiences) {
	const tag = "instances"
	handleEmpty(s, to.tenants, action("signal-instance", "/instances/{ref}/signal", "Send a signal to the main process of a container", tag),
		func(ctx context.Context, in *signalInstance) error {
			return s.config.Controller.Signal(ctx, scopeOf(ctx), in.Ref, in.Body.Signal)
		})
	handleEmpty(s, to.tenants, action("exec-detached", "/instances/{ref}/commands", "Start a command in a container, and do not wait for it", tag),
		func(ctx context.Context, in *execDetached) error {
			request := usecase.ExecRequest{Command: in.Body.Command, User: in.Body.User, Directory: in.Body.Directory, Environment: in.Body.Environment}
			return s.config.Controller.ExecDetached(ctx, scopeOf(ctx), in.Ref, request)
		})
}

func (s *Server) stopInstance(ctx context.Context, in *stopInstance) (cluster.Instance, error) {
	return s.config.Controller.StopWithin(ctx, scopeOf(ctx), in.Ref, in.Grace, in.match()...)
}
