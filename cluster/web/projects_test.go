package web_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/client"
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
	if p := u.Get("/t/blue/services/db/log"); p.Path != "/t/blue/instances/db-1/log" {
		t.Errorf("the log of db is at %s", p.Path)
	}

	u.Post("/t/blue/projects/shop/delete").Expect(t, 200, "ciao delete service app db", app.ID, db.ID)
	put("later")
	u.Post("/t/blue/projects/shop/delete", "confirmed", "yes", "id", app.ID, "id", db.ID).Expect(t, 200, "Deleting 2 services")
	made(u.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: "app", Gone: true}, {Name: "db", Gone: true}, {Name: "later"}}, nil))(t)
	u.Get("/t/blue/projects/shop").Expect(t, 200, ">later_main<", `href="/t/blue/volumes/data"`)
}
