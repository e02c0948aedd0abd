package apiserver

import (
	"cmp"
	"context"
	"runtime"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/store"
)

func (s *Server) registerPlans(to audiences) {
	op := action("plan", "/plans", "List what applying a manifest would change or what would be refused, and change nothing", "services")
	op.MaxBodyBytes = api.MaxDryRunBytes
	handle(s, to.oneTenant, op, s.plan)
}

func (s *Server) plan(ctx context.Context, in *creation[api.PlanRequest]) (_ api.Plan, err error) {
	tenant, body := scopeOf(ctx), in.Body
	request := controller.PlanRequest{Prune: body.Prune, PruneOnly: body.PruneOnly, SparedLabel: api.ComposeLabel, Instances: each(body.Instances, instanceRequestOf), Force: body.Force, TakeOver: body.TakeOver}
	if request.Workloads, err = workloadRequestsOf(api.DryRunWorkloads, body.Workloads); err != nil {
		return api.Plan{}, err
	}
	if request.Recipes, err = workloadRequestsOf(api.PlanRecipes, body.Recipes); err != nil {
		return api.Plan{}, err
	}
	request.Collect = body.Collect
	request.Images = each(body.Images, func(i api.CreateImage) controller.ImageRequest { return controller.ImageRequest(i) })
	request.Volumes = each(body.Volumes, func(v api.CreateVolume) controller.VolumeRequest { return controller.VolumeRequest(v) })
	secrets := make([]api.PutResult, len(body.Secrets))
	for n, wanted := range body.Secrets {
		request.Secrets = append(request.Secrets, func(tx store.Tx) (err error) {
			secrets[n], err = s.putSecretIn(tx, tenant, wanted)
			return err
		})
	}
	recipes := map[string]*api.CreateWorkload{}
	for n, recipe := range body.Recipes {
		recipes[recipe.Name] = &body.Recipes[n]
	}
	services, jobs := make([]api.Applied, len(body.Services)), make([]api.Applied, len(body.Jobs))
	for n, wanted := range body.Services {
		wanted.Recipe, wanted.TakeOver = cmp.Or(wanted.Recipe, recipes[wanted.Workload]), wanted.TakeOver || body.TakeOver
		wanted.AwaitVolumes = true // the plan checks them after the last service
		request.Services = append(request.Services, controller.PlannedPut{Name: wanted.Name, Project: wanted.Project, DependsOn: wanted.DependsOn, Put: func(tx store.Tx) (_ bool, err error) {
			services[n], err = s.putServiceIn(tx, tenant, wanted.Name, wanted.PutService)
			return services[n].Result != api.PutUnchanged, err
		}})
	}
	for n, wanted := range body.Jobs {
		wanted.Recipe, wanted.TakeOver = cmp.Or(wanted.Recipe, recipes[wanted.Workload]), wanted.TakeOver || body.TakeOver
		request.Jobs = append(request.Jobs, controller.PlannedPut{Name: wanted.Name, Project: wanted.Project, Put: func(tx store.Tx) (_ bool, err error) {
			jobs[n], err = s.putJobIn(tx, tenant, wanted.Name, wanted.PutJob)
			return jobs[n].Result != api.PutUnchanged, err
		}})
	}
	found, err := s.config.Controller.Plan(ctx, tenant, request)
	plan := api.Plan{Prune: []api.PlanStep{}, Services: []api.PlanStep{}, Jobs: []api.PlanStep{}, Platform: "linux/" + runtime.GOARCH}
	plan.Refusals = each(found.Refusals, func(r controller.Refusal) api.PlanRefusal { return api.PlanRefusal(s.refusalOf(ctx, r)) })
	if err != nil || len(plan.Refusals) > 0 {
		return plan, err
	}
	plan.Unused, plan.Secrets = found.Unused, secrets
	for _, step := range found.Pruned {
		plan.Prune = append(plan.Prune, stepOf(step, step.Project, api.Applied{Result: api.PlanDeleted, Fields: []string{}}))
	}
	for n, step := range found.Services {
		plan.Services = append(plan.Services, stepOf(step, body.Services[n].Project, services[n]))
	}
	for n, step := range found.Jobs {
		plan.Jobs = append(plan.Jobs, stepOf(step, body.Jobs[n].Project, jobs[n]))
	}
	return plan, nil
}

func stepOf(step controller.Step, project string, applied api.Applied) api.PlanStep {
	shown := api.PlanStep{Kind: step.Kind, Name: step.Name, ETag: entityTag(step.Tag), Applied: applied, Count: step.NewCount, WasCount: step.Count}
	shown.AwaitVolumes = step.AwaitsVolumes
	if step.Project != project {
		shown.WasIn = step.Project
	}
	return shown
}
