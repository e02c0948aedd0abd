package deploy

import (
	"context"
	"encoding/json"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Exposure is what a plan says about new URLs, newly published ports and lost protections.
type Exposure struct{ Notes, Warnings []string }

// ExposureOf plans a change that the caller is about to make directly. A failure becomes a warning,
// so that it does not prevent that change.
func ExposureOf(ctx context.Context, c *client.Client, request api.PlanRequest) Exposure {
	plan, err := c.Plan(ctx, request)
	switch {
	case err != nil:
		return unknownExposure(err)
	case len(plan.Refusals) > 0:
		return unknownExposure(&plan.Refusals[0].Problem)
	}
	return Exposure{plan.Notes, plan.Warnings}
}

// ExposureOfRoutes is [ExposureOf] for replacing the routes of a service.
func ExposureOfRoutes(ctx context.Context, c *client.Client, s api.Service, routes []cluster.Route) Exposure {
	revisions, err := c.ServiceRevisions(ctx, s.ID)
	if err != nil {
		return unknownExposure(err)
	}
	put := api.PutService{Workload: s.Workload, Project: s.Project, Routes: routes, Force: true, TakeOver: true}
	for _, r := range revisions {
		if r.State == api.RevisionCurrent { // the stored workload may have other ports
			recipe, err := RecipeOf(r.Workload)
			if err != nil {
				return unknownExposure(err)
			}
			put.Recipe = &recipe
		}
	}
	return ExposureOf(ctx, c, api.PlanRequest{Services: []api.PlannedService{{Name: s.Name, PutService: put}}})
}

func unknownExposure(err error) Exposure {
	return Exposure{Warnings: []string{"could not check whether this change opens the service to more clients: " + err.Error()}}
}

// RecipeOf returns the request for a private workload that equals an existing one.
func RecipeOf(w api.Workload) (recipe api.CreateWorkload, err error) {
	data, err := json.Marshal(w)
	if err == nil {
		err = json.Unmarshal(data, &recipe) // it has the same keys, and omits the empty ones
	}
	recipe.Visibility = ""
	return recipe, err
}
