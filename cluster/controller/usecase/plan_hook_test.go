package usecase_test

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/controller/apps/plan"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func init() {
	usecase.PlanRecipe = func(ctx context.Context, c *usecase.Controller, tenant string, recipe usecase.WorkloadRequest) error {
		found, err := plan.Planner{Controller: c}.Plan(ctx, tenant, plan.Request{Recipes: []usecase.WorkloadRequest{recipe}})
		if len(found.Refusals) > 0 {
			return found.Refusals[0].Err
		}
		return err
	}
	usecase.PlanServices = func(ctx context.Context, c *usecase.Controller, tenant string, services []service.Request) (awaits []bool, err error) {
		var request plan.Request
		for _, s := range services {
			request.Services = append(request.Services, plan.Service{Request: s})
		}
		found, err := plan.Planner{Controller: c}.Plan(ctx, tenant, request)
		if len(found.Refusals) > 0 {
			return nil, found.Refusals[0].Err
		}
		for _, step := range found.Services {
			awaits = append(awaits, step.AwaitsVolumes)
		}
		return awaits, err
	}
}
