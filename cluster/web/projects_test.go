package web_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestProjectPages(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	u.Get("/t/blue/projects").Expect(t, 200, "No projects yet", "<code>ciao compose up</code>")
	put := func(name string, dependencies ...cluster.Dependency) api.Service {
		recipe := api.CreateWorkload{Name: name, Kind: cluster.KindContainer, Image: "busybox", OnExit: cluster.StayExited}
		request := api.PutService{Workload: name, Recipe: &recipe, Project: "shop", Aliases: []string{name + "_main"}, DependsOn: dependencies}
		return made(u.Client.CreateService(t.Context(), name, request))(t)
	}
	made(u.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 1, Project: "shop"}))(t)
	db := put("db")
	made(u.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: "db"}}, nil))(t)
	app := put("app", cluster.Dependency{Service: "db", Condition: cluster.UntilCompleted})

	u.Get("/t/blue/services/app").Expect(t, 200, `href="/t/blue/projects/shop"`, "db (completed)")
	u.Get("/t/blue/projects/shop").Expect(t, 200, ">app_main<", "waits for db to complete", `href="/t/blue/volumes/data"`)

	u.Post("/t/blue/projects/shop/delete").Expect(t, 200, "ciao delete service app db", app.ID, db.ID)
	put("later")
	u.Post("/t/blue/projects/shop/delete", "confirmed", "yes", "id", app.ID, "id", db.ID).Expect(t, 200, "Deleting 2 services")
	made(u.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: "app", Gone: true}, {Name: "db", Gone: true}, {Name: "later"}}, nil))(t)
	u.Get("/t/blue/projects/shop").Expect(t, 200, ">later_main<", `href="/t/blue/volumes/data"`)
}

func TestProjectDeletionKeepsImageVolumes(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	put := func(name string, labels map[string]string, recipe api.CreateWorkload) api.Service {
		recipe.Name, recipe.Kind = name, cluster.KindContainer
		s := made(u.Client.CreateService(t.Context(), name, api.PutService{Workload: name, Recipe: &recipe, Project: "shop", Labels: labels}))(t)
		made(u.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: name}}, nil))(t)
		return s
	}
	compose := map[string]string{api.ComposeLabel: "shop"}
	db := put("shop-db", compose, api.CreateWorkload{Image: "simulated/volume:1"})
	app := put("shop-app", compose, api.CreateWorkload{Image: "busybox", Volumes: []api.VolumeSpec{{SizeMiB: 1, Target: "/scratch", Ephemeral: true}}})
	const path = "/t/blue/projects/shop/delete"

	question := u.Post(path).Expect(t, 200, "Delete 1 service and stop 1", "ciao compose -p shop down")
	expectIn(t, question, "lost", "shop-db", "shop-app-1: the ephemeral volume")
	expectIn(t, question, "kept", "shop-app", "shop-db is only stopped")
	expectIn(t, u.Post("/t/blue/services/shop-db/delete"), "undeletable", "shop-app", "shop-db-1: its image&#39;s data directories")

	plain := put("plain", nil, api.CreateWorkload{Image: "simulated/volume:1"}) // a manifest's
	holders := []api.Instance{made(u.Client.Instance(t.Context(), "shop-db-1"))(t), made(u.Client.Instance(t.Context(), "plain-1"))(t)}
	u.Post(path, "confirmed", "yes", "id", app.ID, "id", db.ID, "id", plain.ID).Expect(t, 200, "Deleting 1 service", "Stopping and keeping plain, shop-db")
	made(u.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: "shop-app", Gone: true}}, nil))(t)
	for _, i := range made(u.Client.Wait(t.Context(), holders, client.Inactive, nil))(t) {
		if i.Desired != cluster.WantStopped || !i.OnlyCopy {
			t.Errorf("%s is not kept with its data: %+v", i.Name, i)
		}
	}
}
