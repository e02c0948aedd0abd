package apiserver

import (
	"context"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type attachInstance struct {
	ForTenant
	Named
	Width   int    `query:"width" minimum:"0" maximum:"65535" doc:"terminal size in characters; 0 if unknown"`
	Height  int    `query:"height" minimum:"0" maximum:"65535"`
	Upgrade string `header:"Upgrade" doc:"websocket"`
}

type readImageDigests struct {
	ForTenant
	Named
}

func (s *Server) registerOneOffs(to audiences) {
	attach := socket("attach-instance", "/instances/{ref}/attach", "Attach to a one-off container and start it, over a WebSocket",
		"Call it when the step of the instance's progress is attach. The stream ends with the output; the job's run has the exit code. ")
	register(s, to.tenants, attach, func(ctx context.Context, in *attachInstance) (*huma.StreamResponse, error) {
		if err := wantsSocket(in.Upgrade, "a client attaches", "compose run"); err != nil {
			return nil, err
		}
		node, err := s.config.Controller.AttachOneOff(ctx, scopeOf(ctx), in.Ref, cluster.TerminalSize{Width: in.Width, Height: in.Height})
		if err != nil {
			return nil, err
		}
		return s.joined(ctx, node), nil
	})
	handle(s, to.tenants, operation("get-image-digests", http.MethodGet, "/instances/{ref}/image", "Identify the image of a container", "instances"),
		func(ctx context.Context, in *readImageDigests) (api.ImageDigests, error) {
			digests, err := s.config.Controller.ImageDigests(ctx, scopeOf(ctx), in.Ref)
			return api.ImageDigests{Digests: append([]string{}, digests...)}, err
		})
	handle(s, to.tenants, operation("get-image-tag", http.MethodGet, "/instances/{ref}/tag", "Check whether a container's tag has moved on its node", "instances"),
		func(ctx context.Context, in *readImageDigests) (tag api.ImageTag, err error) {
			tag.Running, tag.Moved, err = s.config.Controller.MovedTag(ctx, scopeOf(ctx), in.Ref)
			return tag, err
		})
}

func (s *Server) createOneOff(ctx context.Context, tenant string, request api.CreateRun) (j cluster.Job, err error) {
	if request.Recipe == nil || request.Image+request.Workload != "" {
		return j, fmt.Errorf("%w: a one-off needs recipe, and neither image nor workload", cluster.ErrInvalid)
	}
	spec, err := request.Recipe.Spec()
	if err != nil {
		return j, err
	}
	recipe := usecase.WorkloadRequest{Name: request.Recipe.Name, Spec: spec}
	return s.planner().StartOneOff(ctx, runOf(tenant, request), recipe, request.OneOff, request.Pull)
}
