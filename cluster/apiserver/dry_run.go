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
	s.registerPlans(to)
}

func (s *Server) dryRun(ctx context.Context, in *creation[api.DryRun]) (api.List[api.DryRunRefusal], error) {
	workloads, err := workloadRequestsOf(api.DryRunWorkloads, in.Body.Workloads)
	if err != nil {
		return api.List[api.DryRunRefusal]{}, err
	}
	refusals, err := s.config.Controller.DryRun(ctx, scopeOf(ctx), workloads, each(in.Body.Instances, instanceRequestOf))
	return api.List[api.DryRunRefusal]{Items: each(refusals, func(r controller.Refusal) api.DryRunRefusal { return s.refusalOf(ctx, r) })}, err
}

func workloadRequestsOf(list string, workloads []api.CreateWorkload) (requests []controller.WorkloadRequest, err error) {
	for i, w := range workloads {
		spec, err := specOf(w)
		if err != nil {
			return nil, fmt.Errorf("%s[%d]: %w", list, i, err)
		}
		requests = append(requests, controller.WorkloadRequest{Name: w.Name, Visibility: w.Visibility, Spec: spec})
	}
	return requests, nil
}

func (s *Server) refusalOf(ctx context.Context, r controller.Refusal) api.DryRunRefusal {
	return api.DryRunRefusal{List: r.List, Index: r.Index, Problem: *s.translate(ctx, r.Err)}
}
