package web_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestSecurityGroupForms(t *testing.T) {
	t.Parallel()
	u, ctx := webtest.New(t).AsOwner(apiservertest.Blue), t.Context()
	const create, db = "/t/blue/new/security-group", "/t/blue/security-groups/db"
	form := func(mode, port string, more ...string) []string {
		return slices.Concat([]string{"name", "db", "inbound", mode, "inbound-peer-1", "app", "inbound-port-1", port, "outbound", "none"}, more)
	}
	u.Post(create, form("rules", "80-")...).Expect(t, 422, "is not a port", `value="80-"`)
	u.Post(create, form("open", "80")...).Expect(t, 422, "would not apply")
	u.Post(create, "name", "db", "inbound", "rules", "outbound", "open").Expect(t, 422, "inbound has no rule")
	u.Post(create, form("rules", "80-90")...).Expect(t, http.StatusOK, "was created", "which does not exist", "<td>80-90</td>")
	u.Post(create, form("rules", "1")...).Expect(t, http.StatusConflict)

	version := made(u.Client.SecurityGroup(ctx, "db"))(t).Changed.Format(time.RFC3339Nano)
	u.Get(db+"/edit?inbound=open").Expect(t, http.StatusOK, version, `value="80-90"`) // a link does not choose the rules
	u.Post(db+"/edit", form("rules", "5432", "version", version)...).Expect(t, http.StatusOK, "<td>5432</td>")
	u.Post(db+"/edit", form("rules", "1", "version", version)...).Expect(t, http.StatusConflict, "has changed since")

	made(u.Client.CreateWorkload(ctx, api.CreateWorkload{Name: "app", Kind: cluster.KindContainer, Image: "app"}))(t)
	made(u.Client.CreateInstances(ctx, api.CreateInstances{Workload: "app", Name: "vm"}))(t)
	u.Post(db+"/attach", "instance", "vm").Expect(t, http.StatusOK, `href="/t/blue/instances/vm"`)
	u.Get("/t/blue/connection?from=vm&to=192.0.2.1:53/udp").Expect(t, http.StatusOK, "vm to 192.0.2.1 is refused", "protocol: udp, port: 53")
	u.Get("/t/blue/connection?from=gone&to=vm:1").Expect(t, http.StatusOK, "no instance or service is named")
	u.Post(db+"/detach", "instance", "vm").Expect(t, http.StatusOK, "No instance is a member")
}

func TestFormsChooseSecurityGroups(t *testing.T) {
	t.Parallel()
	u, ctx := webtest.New(t).AsOwner(apiservertest.Blue), t.Context()
	const create, box = "/t/blue/create/container", `name="security-group" value="db"`
	made(u.Client.PutSecurityGroup(ctx, "db", api.PutSecurityGroup{Inbound: cluster.Rules{None: true}}))(t)
	u.Get(create).Expect(t, http.StatusOK, box+">")
	u.Post(create, "image", "postgres", "as", "service", "on-exit", "restart", "count", "1", "security-group", "db").Expect(t, http.StatusOK, "was created")
	u.Get("/t/blue/services/postgres/edit").Expect(t, http.StatusOK, box+" checked>")
}
