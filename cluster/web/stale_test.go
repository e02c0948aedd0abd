package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOpenPageDoesNotFollowANameToAnotherTenant(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	operator := c.AsOperator()
	field := func(id string) string { return `name="tenant-id" value="` + id + `"` }
	operator.Get("/t/blue/new/volume").Expect(t, http.StatusOK, field(apiservertest.Blue))
	for _, rename := range [][2]string{{"blue", "navy"}, {"green", "blue"}} {
		_, err := operator.Client.UpdateTenant(t.Context(), rename[0], api.UpdateTenant{Name: &rename[1]})
		require.NoError(t, err)
	}
	operator.Post("/t/blue/new/user", "tenant-id", apiservertest.Blue, "name", "mallory", "role", "owner").
		Expect(t, http.StatusConflict, "another tenant has taken the name blue", `value="mallory"`, field(apiservertest.Green))
	if users, err := operator.Client.Users(t.Context()); err != nil || len(users) > 0 {
		t.Errorf("users: %v, %v", users, err)
	}
	awaiter(t, operator, "/t/blue/new/volume?tenant-id="+apiservertest.Blue)(`["reload"`)
}

func TestStreamEndsWithTheRole(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	member := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	await := awaiter(t, member, "/t/blue/instances")
	await(`["online",true]`)
	who, err := member.Client.Caller(t.Context())
	require.NoError(t, err)
	_, err = c.AsOwner(apiservertest.Blue).Client.UpdateUser(t.Context(), who.User, api.UpdateUser{Role: api.RoleNone})
	require.NoError(t, err)
	await("you have no role")
	await(`["end"`)
	awaiter(t, member, "/t/blue/instances")(`["reload"`) // a tab that was hidden meanwhile
}

func TestDetachOnlyFromTheInstanceShown(t *testing.T) {
	t.Parallel()
	blue := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	for _, list := range []string{"/t/blue/volumes", "/t/blue/external-ips"} {
		before, _, found := strings.Cut(blue.Get(list).HTML, "/detach?from=")
		if !found {
			t.Fatalf("%s has no button that names the instance", list)
		}
		action := before[strings.LastIndex(before, `"`)+1:] + "/detach?from=another"
		blue.Post(action).Expect(t, http.StatusConflict, "attached to another instance")
	}
}
