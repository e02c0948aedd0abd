package web_test

import (
	"errors"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// shownOnce returns the secret on a page, and checks that it is in no address.
func shownOnce(t *testing.T, p webtest.Page) string {
	t.Helper()
	match := regexp.MustCompile(`id="secret">(?:[^<]*/)?([^<]+)<`).FindStringSubmatch(p.Expect(t, http.StatusOK, `id="secret"`).HTML)
	if match == nil {
		t.FailNow()
	}
	if strings.Count(p.HTML, match[1]) != 2 || strings.Contains(p.Path, match[1]) {
		t.Errorf("the secret is not only in its box and its copy button: %s\n%s", p.Path, p.HTML)
	}
	return match[1]
}

func TestUserFromInvitationToDeletion(t *testing.T) {
	c, ctx := webtest.New(t), t.Context()
	owner := c.AsOwner(apiservertest.Blue)
	const users, password = "/t/blue/users", "correct horse battery"
	owner.Post("/t/blue/new/user", "name", "<Ann>", "role", "viewer").Expect(t, http.StatusUnprocessableEntity, `value="&lt;Ann&gt;"`, `value="viewer" checked`)
	first := shownOnce(t, owner.Post("/t/blue/new/user", "name", "ann", "role", "viewer"))
	ann, _ := owner.Client.User(ctx, "ann")
	owner.Post(users, "id", ann.ID, "do", "invite").Expect(t, http.StatusOK, "Invite ann@blue again?")
	if _, err := owner.Client.CheckInvitation(ctx, first); err != nil {
		t.Fatalf("the question alone ended the invitation: %v", err)
	}
	second := shownOnce(t, owner.Post(users, "id", ann.ID, "do", "invite", "confirmed", "yes"))
	session, err := owner.Client.CreateSession(ctx, api.CreateSession{Invitation: second, Password: password})
	if err != nil {
		t.Fatal(err)
	}
	asAnn := c.Serve(owner.Client.WithToken(session.Token))
	for _, path := range []string{users, "/t/blue/api-keys", "/t/blue/audit", "/t/blue/new/user", "/t/blue/new/role", "/t/blue/new/api-key"} {
		asAnn.Get(path).Expect(t, http.StatusForbidden, "ask an owner")
	}

	refused := asAnn.Post("/account", "current", password, "password", password+"1", "again", password+"2")
	if strings.Contains(refused.Expect(t, http.StatusUnprocessableEntity, "differ").HTML, password) {
		t.Error("the refused form has a password")
	}
	asAnn.Post("/account", "current", password, "password", password+"1", "again", password+"1").Expect(t, http.StatusOK, "Your password was changed")

	owner.Post(users, "id", ann.ID, "do", "role", "role", "owner").Expect(t, http.StatusOK, "ann@blue is now owner in blue.", "<option selected>owner")
	asAnn.Post(users, "id", ann.ID, "do", "role", "role", "member").Expect(t, http.StatusOK, "Give up your own role?")
	asAnn.Post(users, "id", ann.ID, "do", "role", "role", "member", "confirmed", "yes").Expect(t, http.StatusConflict, "last owner")
	owner.Post(users, "id", ann.ID, "do", "delete").Expect(t, http.StatusOK, "Delete ann@blue?")
	owner.Post(users, "id", ann.ID, "do", "delete", "confirmed", "yes").Expect(t, http.StatusOK, "ann@blue was deleted.", "No users yet")
}

func TestRolesOfClusterUser(t *testing.T) {
	c := webtest.New(t)
	operator, owner := c.AsOperator(), c.AsOwner(apiservertest.Blue)
	operator.Post("/new/user", "name", "abe", "role", "operator")
	operator.Post("/new/user", "name", "zoe", "role", "none")
	if list := operator.Get("/users").HTML; !regexp.MustCompile(`(?s)>zoe<.*no role yet.*>abe<`).MatchString(list) {
		t.Errorf("the user without a role is not first:\n%s", list)
	}
	operator.Post("/new/role", "name", "zoe", "role", "viewer").Expect(t, http.StatusUnprocessableEntity, "choose the tenant", `value="zoe"`)
	operator.Post("/new/role", "name", "zoe", "role", "viewer", "tenant", "green").Expect(t, http.StatusOK, ">viewer in green<")
	list := owner.Post("/t/blue/new/role", "name", "zoe", "role", "member").Expect(t, http.StatusOK, "cluster user", "Remove…")
	if strings.Contains(list.HTML, "green") || strings.Contains(list.HTML, "Delete…") {
		t.Errorf("an owner sees another tenant, or can delete a user of the cluster:\n%s", list.HTML)
	}
	zoe, _ := owner.Client.User(t.Context(), "zoe")
	owner.Post("/t/blue/users", "id", zoe.ID, "do", "remove", "confirmed", "yes").Expect(t, http.StatusOK, "zoe no longer has a role in blue.")
	operator.Post("/new/role", "name", "zoe", "role", "operator", "tenant", "blue").Expect(t, http.StatusOK, "zoe is now an operator.")
	operator.Post("/users", "id", zoe.ID, "do", "remove", "confirmed", "yes").Expect(t, http.StatusOK, "no longer an operator", ">viewer in green<")
}

func TestAPIKeyWorksUntilRevoked(t *testing.T) {
	c := webtest.New(t)
	owner := c.AsOwner(apiservertest.Blue)
	owner.Post("/t/blue/new/api-key", "name", "ci", "days", "99999999999").Expect(t, http.StatusUnprocessableEntity, "1 to 365 days", `value="ci"`)
	ci := owner.Client.WithToken(shownOnce(t, owner.Post("/t/blue/new/api-key", "name", "ci", "role", "viewer", "days", "3")))
	key, _ := owner.Client.APIKey(t.Context(), "ci")
	owner.Get("/t/blue/api-keys").Expect(t, http.StatusOK, ">ci<", ">viewer<", "3 days", "Revoke…", "/t/blue/audit?user=api-key/ci")
	revoke := "/t/blue/api-keys/" + key.ID + "/delete"
	owner.Post(revoke).Expect(t, http.StatusOK, "Revoke API key ci?")
	if _, err := ci.Caller(t.Context()); err != nil {
		t.Fatal(err)
	}
	owner.Post(revoke, "confirmed", "yes").Expect(t, http.StatusOK, "ci was revoked.", "No API keys yet")
	if _, err := ci.Caller(t.Context()); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("the revoked key: %v", err)
	}
}

func TestOperatorsAPIKeys(t *testing.T) {
	c := webtest.New(t)
	operator := c.AsOperator()
	operator.Get("/new/api-key").Expect(t, http.StatusOK, `value="operator" checked`, "--role operator")
	shownOnce(t, operator.Post("/new/api-key", "name", "ci", "role", "operator"))
	shownOnce(t, operator.Post("/t/blue/new/api-key", "name", "ci", "role", "viewer"))
	operator.Get("/api-keys").Expect(t, http.StatusOK, ">operator<", ">viewer<", ">blue<", `href="/new/api-key"`)
	blues, _ := operator.Client.ForTenant("blue").APIKey(t.Context(), "ci")
	operator.Post("/api-keys/"+blues.ID+"/delete").Expect(t, http.StatusOK, "delete api-key "+blues.ID) // the name would mean the operator's
	key, _ := operator.Client.APIKey(t.Context(), "ci")
	operator.Post("/api-keys/"+key.ID+"/delete", "confirmed", "yes").Expect(t, http.StatusOK, "1–1 of 1", ">viewer<")
	operator.Post("/new/api-key", "name", "scraper", "role", "metrics").Expect(t, http.StatusOK, "ciao_metrics_", "credentials_file")
}

func TestAuditPageEscapesAndFilters(t *testing.T) {
	c := webtest.New(t)
	owner := c.AsOwner(apiservertest.Blue)
	owner.Get("/t/blue/audit").Expect(t, http.StatusOK, "Nothing is recorded yet")
	c.Client(c.User(certs.User("<i>eve", apiservertest.Blue))).Forwarding("198.51.100.7").Nodes(t.Context(), "")
	owner.Get("/t/blue/audit?user=%3Ci%3Eeve&result=refused").Expect(t, http.StatusOK,
		"<bdi>&lt;i&gt;eve</bdi>", "list-nodes", `claims <span class="mono">198.51.100.7`, "--user &#39;&lt;i&gt;eve&#39; --result refused")
	owner.Get("/t/blue/audit?result=ok").Expect(t, http.StatusOK, "No record matches")
	c.AsOperator().Get("/audit").Expect(t, http.StatusOK, `href="/t/blue/audit"`)
}
