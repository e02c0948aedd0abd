package apiserver

import (
	"context"
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerWorkloads(to audiences) {
	const tag = "workloads"
	cases := s.config.Controller
	handle(s, to.everybody, operation("create-workload", http.MethodPost, "/workloads", "Create a workload, the template for instances", tag), s.createWorkload)
	serveReads(s, to, state.Workloads, workloadOf)
	handleEmpty(s, to.tenants, operation("delete-workload", http.MethodDelete, "/workloads/{ref}", "Delete a workload that no instance uses", tag), deleting(cases.DeleteWorkload))
}

func (s *Server) createWorkload(ctx context.Context, in *creation[api.CreateWorkload]) (api.Workload, error) {
	scope, err := s.maker(ctx, in.Tenant, in.Body.Visibility == cluster.Public, "a public workload")
	if err != nil {
		return api.Workload{}, err
	}
	spec, err := in.Body.Spec()
	if err != nil {
		return api.Workload{}, err
	}
	created, err := s.config.Controller.CreateWorkload(ctx, scope, usecase.WorkloadRequest{Name: in.Body.Name, Visibility: in.Body.Visibility, Spec: spec})
	return workloadOf(created), err
}

// maker is the scope of something new. What is for all tenants is the operators', everything else a
// tenant's.
func (s *Server) maker(ctx context.Context, tenant string, forAll bool, what string) (string, error) {
	if !forAll {
		return s.oneTenant(ctx, tenant)
	}
	if err := operator(ctx); err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	return usecase.Operator, nil
}
