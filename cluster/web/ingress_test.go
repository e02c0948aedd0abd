package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func (a app) wantRoutes(service string, want ...cluster.Route) {
	a.t.Helper()
	if diff := cmp.Diff(want, made(a.Client.Service(a.t.Context(), service))(a.t).Routes); diff != "" {
		a.t.Errorf("routes of %s (-want +got):\n%s", service, diff)
	}
}

func TestRouteForms(t *testing.T) {
	first := cluster.Route{Host: "a.example", Port: 80, Allow: []string{"10.0.0.0/8"}, Certificate: "absent"}
	a := withApp(t, api.PutService{Project: "shop", Routes: []cluster.Route{first}}, container("nginx"))
	form := a.Get("/t/blue/new/route").Expect(t, 200, "edit the project")
	a.press(form, "Add route", "host", "b.example").Expect(t, 422, "port: is needed", `value="b.example"`)
	a.press(form, "Add route", "host", "B.example", "path", "/v1/", "route-port", "81").
		Expect(t, 200, `<a href="https://b.example/v1" target="_blank" rel="noopener noreferrer">`)
	second := cluster.Route{Host: "b.example", Path: "/v1", Port: 81}
	a.wantRoutes("app", first, second)
	a.Get("/t/blue/projects/shop").Expect(t, 200, `href="https://b.example/v1"`)
	a.Get("/t/blue/routes/b.example%2Fv1").Expect(t, 200, `id="step-rows"`) // as the status links to it

	// An edit keeps other fields, ignores its link's query, and does not overwrite a later one.
	page := "/t/blue/routes/" + made(a.Client.Route(t.Context(), "a.example"))(t).ID
	form = a.Get(page + "/edit?allow=0.0.0.0/0")
	a.press(form, "Save", "route-port", "82").Expect(t, 200)
	a.press(form, "Save", "route-port", "83").Expect(t, http.StatusConflict, "has changed since you opened")
	first.Port = 82

	review := a.press(a.Get(appPage+"/edit"), "Review changes", "memory", "200")
	a.press(review, "Apply changes").Expect(t, 200, "is being updated")
	a.wantRoutes("app", first, second)

	form = a.Get(page + "/edit")
	a.press(form, "Save", "allow", " ").Expect(t, 422, "allowed clients is empty")
	a.press(form, "Save", "everybody", "yes").Expect(t, 422, "would not apply")
	a.press(form, "Save", "allow", "", "everybody", "yes").Expect(t, 200)
	first.Allow = nil
	a.wantRoutes("app", first, second)

	a.press(a.press(a.Get(page), "Remove…").Expect(t, 200, "deploying them again restores it"), "Remove route").Expect(t, 200)
	a.wantRoutes("app", second)

	a.press(a.Get("/t/blue/new/service"), "Create service", "name", "two", "count", "0", "host", "c.example", "route-port", "80").Expect(t, 200)
	a.wantRoutes("two", cluster.Route{Host: "c.example", Port: 80})
	form = a.Get("/t/blue/create/container")
	a.press(form, "Create", "image", "caddy", "ports", "80", "host", "d.example", "as", "instances").Expect(t, 422, "only a service")
	a.press(form, "Create", "image", "caddy", "ports", "80", "host", "d.example").Expect(t, 200)
	a.wantRoutes("caddy", cluster.Route{Host: "d.example"})
}

func TestDomainPages(t *testing.T) {
	t.Parallel()
	c := webtest.NewStill(t)
	owner, operator := app{c.AsOwner(apiservertest.Blue), c, t}, app{c.AsOperator(), c, t}
	page := owner.press(owner.Get("/t/blue/new/domain"), "Claim domain", "name", "example.org")
	claim := made(owner.Client.Domain(t.Context(), "example.org"))(t)
	page.Expect(t, 200, `data-copy="_ciao-challenge.example.org"`, `data-copy="`+claim.Value+`"`)

	page = operator.press(operator.Get("/t/green/new/domain"), "Grant domain", "name", "example.net").Expect(t, 200, "is active")
	question := operator.press(page, "Delete…").Expect(t, 200, "its certificates are deleted")
	operator.press(question, "Delete domain").Expect(t, 200, "No domains yet")
}

func TestIngressFormSendsOnlyEdits(t *testing.T) {
	t.Parallel()
	c := webtest.NewStill(t)
	node := cluster.Node{ID: "0b0e7c52-6f0a-4d55-9d0e-3a1f5b8c2d41", Hostname: "first", Features: []cluster.Feature{cluster.FeatureIngress}}
	c.Change(func(tx store.Tx) error { return state.Nodes.Put(tx, node) })
	operator := app{c.AsOperator(), c, t}
	c.AsOwner(apiservertest.Blue).Get("/ingress/edit").Expect(t, http.StatusForbidden)
	form := operator.Get("/ingress/edit?directory=https://from-a-link.example")
	made(operator.Client.UpdateIngress(t.Context(), api.UpdateIngress{Email: new("ops@example.org")}))(t)
	operator.press(form, "Save", "proxies", "office").Expect(t, 422, "trusted proxies")

	operator.press(form, "Save", "node", node.ID, "proxies", "10.0.0.0/8").Expect(t, 200, node.Hostname, "ops@example.org", "10.0.0.0/8")
	if got := made(operator.Client.Ingress(t.Context()))(t); !got.Enabled || strings.Contains(got.ACMEDirectory, "from-a-link") {
		t.Errorf("got %+v", got)
	}
	question := operator.Post("/ingress/edit", "was.nodes", node.ID).Expect(t, 200, "Disable the ingress?")
	operator.press(question, "Disable the ingress").Expect(t, 200, "The ingress is not enabled")
}
