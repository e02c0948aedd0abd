package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/status/explain"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func (s *Server) registerExplanations(to audiences) {
	handle(s, to.tenants, operation("explain-instance", http.MethodGet, "/instances/{ref}/explanation", "Explain why an instance is on its node, has none, or is not ready", "instances"), s.explainInstance)
	op := action("explain-workloads", "/explanations", "Explain where instances of workloads would be placed, and create nothing", "workloads")
	op.MaxBodyBytes = api.MaxDryRunBytes
	handle(s, to.oneTenant, op, s.explainWorkloads)
}

func askerOf(ctx context.Context) explain.Caller {
	return explain.Caller{Scope: scopeOf(ctx), Operator: callerOf(ctx).Operator}
}

func (s *Server) explainInstance(ctx context.Context, in *ofTenant) (api.InstanceExplanation, error) {
	found, err := s.config.Controller.ExplainInstance(ctx, askerOf(ctx), in.Ref)
	if err != nil {
		return api.InstanceExplanation{}, err
	}
	explanation := api.InstanceExplanation{Instance: s.instanceOf(found.Instance), Present: s.placementOf(found.Present)}
	if i := found.Instance; i.Unready() != "" {
		explanation.CheckOutput = cmp.Or(i.Check.Output, i.Probe.Output)
		explanation.Restarted = i.Service != "" && !i.Spec.Health.WithDefaults().NoRestart
	}
	explanation.Update = (*api.WaitingUpdate)(found.Update)
	if found.Err != nil {
		explanation.PresentError = s.translate(ctx, found.Err).Detail
	}
	return explanation, nil
}

func (s *Server) explainWorkloads(ctx context.Context, in *creation[api.ExplainWorkloads]) (list api.List[api.WorkloadExplanation], err error) {
	requests := make([]usecase.ExplainRequest, len(in.Body.Workloads))
	for i, w := range in.Body.Workloads {
		if requests[i], err = explainRequestOf(w); err != nil {
			return list, fmt.Errorf("workloads[%d]: %w", i, err)
		}
	}
	found, err := s.config.Controller.ExplainWorkloads(ctx, askerOf(ctx), requests)
	list.Items = each(found, func(w explain.Workload) api.WorkloadExplanation {
		e := api.WorkloadExplanation{Workload: w.Name, Count: w.Count, Placement: s.placementOf(w.Placement)}
		if w.Refused != nil {
			e.Problem = s.translate(ctx, w.Refused)
		}
		if w.CNCI != nil {
			e.CNCIRefusal = w.CNCI.Refusal
		}
		if p := e.Placement; p != nil && p.Refusal == "" {
			p.Placed, e.Fits = w.Count, e.CNCIRefusal == ""
		}
		return e
	})
	return list, err
}

func explainRequestOf(w api.ExplainWorkload) (usecase.ExplainRequest, error) {
	request := usecase.ExplainRequest{Workload: w.Workload, Count: w.Count}
	if (w.Workload == "") == (w.Definition == nil) {
		return request, fmt.Errorf("%w: give either workload or definition", cluster.ErrInvalid)
	}
	if w.Definition == nil {
		return request, nil
	}
	spec, err := w.Definition.Spec()
	request.New = &usecase.WorkloadRequest{Name: w.Definition.Name, Spec: spec}
	return request, err
}

func (s *Server) placementOf(a *payload.Answer) *api.Placement {
	if a == nil {
		return nil
	}
	name := s.config.Controller.NodeName
	p := &api.Placement{
		Policy:      a.Policy,
		Nodes:       []api.PlacedOn{},
		Explanation: a.Explanation,
		Refusal:     a.Refusal,
		Permanent:   a.Permanent,
		Skipped:     each(a.Skipped, func(s payload.Skipped) api.SkippedNodes { return api.SkippedNodes(s) }),
		Shares: each(a.Compared, func(n payload.NodeShare) api.NodeShare {
			return api.NodeShare{Node: n.Node, Hostname: name(n.Node), Share: n.Share, Cost: n.Cost}
		}),
	}
	for _, n := range a.Nodes {
		p.Placed += n.Instances
		if n.Node != "" {
			p.Nodes = append(p.Nodes, api.PlacedOn{Node: n.Node, Hostname: name(n.Node), Instances: n.Instances})
		}
	}
	return p
}
