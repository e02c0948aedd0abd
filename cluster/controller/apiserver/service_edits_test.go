package apiserver_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestStaleChangesOfAServiceAreRefused(t *testing.T) {
	t.Parallel()
	a := apiservertest.NewCluster(t)
	ctx, c := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	request := func(image string) api.PutService {
		return api.PutService{Workload: "web", Recipe: &api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: image}, Count: new(0)}
	}
	labelled := request("web:2")
	labelled.Labels = map[string]string{"a": "b"}
	sure(c.PutService(ctx, "web", request("web:1")))(t)
	for _, meanwhile := range []api.PutService{request("web:2"), labelled} {
		_, tag, err := c.ServiceWithTag(ctx, "web")
		sure(0, err)(t)
		sure(c.PutService(ctx, "web", meanwhile))(t)
		_, put := c.IfUnchanged(tag).PutService(ctx, "web", request("web:3"))
		_, rollback := c.IfUnchanged(tag).RollBackServiceTo(ctx, "web", 1, false)
		plan := sure(c.Plan(ctx, api.PlanRequest{
			Services:  []api.PlannedService{{Name: "web", IfMatch: tag, PutService: request("web:3")}},
			Rollbacks: []api.PlannedRollback{{Service: "web", Revision: 1, IfMatch: tag}},
		}))(t)
		if len(plan.Refusals) != 2 {
			t.Fatalf("the plan has the refusals %+v", plan.Refusals)
		}
		for k, err := range []error{put, rollback, &plan.Refusals[0].Problem, &plan.Refusals[1].Problem} {
			if !errors.Is(err, cluster.ErrConflict) || cluster.CauseOf(err) != cluster.CauseChanged {
				t.Errorf("change %d: %v, with the cause %q", k, err, cluster.CauseOf(err))
			}
		}
	}
	plan := sure(c.Plan(ctx, api.PlanRequest{Rollbacks: []api.PlannedRollback{{Service: "web", Revision: 1}}}))(t)
	if s := sure(c.Service(ctx, "web"))(t); len(plan.Rollbacks) != 1 || !slices.Contains(plan.Rollbacks[0].Fields, "image") || s.Image != "web:2" {
		t.Errorf("the plan is %+v, and the service has %s", plan, s.Image)
	}
}

func TestAmendKeepsSettingsAndUploads(t *testing.T) {
	t.Parallel()
	a := apiservertest.NewCluster(t)
	ctx, c := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	upload(t, c, api.CreateImage{Name: "root"}, rootfs(t, "old"))
	recipe := sleeper("web")
	recipe.Image, recipe.Command = "root", nil
	recipe.Volumes = []api.VolumeSpec{{Image: "root", SizeMiB: 1, Target: "/folder", Ephemeral: true}}
	amend := api.PutService{Workload: "web", Recipe: &recipe, Amend: true}
	if _, err := c.PutService(ctx, "web", amend); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("amending a missing service: %v", err)
	}
	sure(c.PutService(ctx, "web", api.PutService{Workload: "web", Recipe: &recipe, Project: "shop", Count: new(0), Labels: map[string]string{"a": "b"}}))(t)
	upload(t, c, api.CreateImage{Name: "next"}, rootfs(t, "new"))
	sure(c.UpdateImage(ctx, "next", api.UpdateImage{Name: "root", Former: "former"}))(t)

	recipe.Description = "edited"
	if got := sure(c.PutService(ctx, "web", amend))(t); !slices.Equal(got.Fields, []string{"description"}) {
		t.Errorf("amend has changed %v", got.Fields)
	}
	amend.Amend = false
	if got := sure(c.PutService(ctx, "web", amend))(t); !slices.Equal(got.Fields, []string{"labels", "project", "image", "volumes"}) {
		t.Errorf("a plain PUT has changed %v", got.Fields)
	}
}
