package apiserver

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
)

func (s *Server) registerDryRun(to audiences) {
	op := action("dry-run", "/dry-runs", "List the creations of workloads and instances that would be refused, and create nothing", "instances")
	op.MaxBodyBytes = api.MaxDryRunBytes
	handle(s, to.oneTenant, op, s.dryRun)
}

func (s *Server) dryRun(ctx context.Context, in *creation[api.DryRun]) (api.List[api.DryRunRefusal], error) {
	var workloads []controller.WorkloadRequest
	for i, w := range in.Body.Workloads {
		spec, err := specOf(w)
		if err != nil {
			return api.List[api.DryRunRefusal]{}, fmt.Errorf("workloads[%d]: %w", i, err)
		}
		workloads = append(workloads, controller.WorkloadRequest{Name: w.Name, Visibility: w.Visibility, Spec: spec})
	}
	refusals, err := s.config.Controller.DryRun(ctx, scopeOf(ctx), workloads, each(in.Body.Instances, instanceRequestOf))
	return api.List[api.DryRunRefusal]{Items: each(refusals, func(r controller.Refusal) api.DryRunRefusal {
		list := api.DryRunInstances
		if r.Workload {
			list = api.DryRunWorkloads
		}
		return api.DryRunRefusal{List: list, Index: r.Index, Problem: *s.translate(ctx, r.Err)}
	})}, err
}
