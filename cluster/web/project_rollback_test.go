package web_test

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestRollBackProject(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	const path = "/t/blue/projects/shop"
	text := "services:\n" + composeService("web", "web:1")
	deployPlan(t, c, u, newProject(u, "shop", text).Press("Show plan"))
	lacking(t, u.Get(path), "Roll back…")
	edit := u.Form(u.Get(path+"/edit")).Fill(mainField, text+composeService("db", simulate.AbsentImage)).Press("Show plan")
	failed := finished(t, c, u, u.Form(edit).Press("Deploy"))

	viewer := c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	lacking(t, viewer.Get(path), "Roll back")
	viewer.Post(path+"/rollback").Expect(t, http.StatusForbidden)
	u.Get(path).Expect(t, http.StatusOK, "Roll back…")

	plan := pressButton(t, u, failed, "Roll back…").Expect(t, http.StatusOK, "Roll back to version 1", "shop-db", "are deleted, because", "rollback --to 1")
	u.Post(path+"/rollback", "version", "1", "digest", "other").Expect(t, http.StatusOK, `id="outdated"`)
	digest := regexp.MustCompile(`name="digest" value="(\w+)"`).FindStringSubmatch(plan.HTML)[1]
	for range 2 { // a double click
		finished(t, c, u, u.Post(path+"/rollback", "version", "1", "digest", digest)).Expect(t, http.StatusOK, "shop was rolled back")
	}
	lacking(t, u.Get(path).Expect(t, http.StatusOK, "Version 3"), simulate.AbsentImage)
}
