package apiserver_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestEmptyValueLiftsNoRestriction(t *testing.T) {
	a, _, c := withIngress(t)
	route := cluster.Route{Host: "example.org", Port: 80, Allow: []string{"10.0.0.0/8"}}
	sure(c.PutService(t.Context(), "web", routedService(route)))(t)

	const routes = `"routes": [{"host": "example.org", "port": 80, "allow": null}]`
	call := rawCaller(t, a, a.Tenant(apiservertest.Blue))
	for _, test := range []struct{ method, path, body, key string }{
		{"PUT", "services/web/routes", routes, "routes[0].allow"},
		{"PUT", "services/web/routes", strings.Replace(routes, "allow", "Allow", 1), "routes[0].allow"},
		{"POST", "plans", `"services": [{"name": "web", "workload": "web", ` + routes + `}]`, "services[0].routes[0].allow"},
		{"PUT", "services/web", `"workload": "web", "recipe": {"name": "web", "kind": "container", "image": "a", "security_groups": null}`, "recipe.security_groups"},
		{"PUT", "security-groups/db", `"inbound": null`, "inbound"},
		{"PUT", "security-groups/db", `"outbound": null`, "outbound"},
		{"PUT", "security-groups/db", `"inbound": [{"from": "any", "protocol": ""}]`, "inbound[0].protocol"},
	} {
		status, text := call(test.method, "/v1/"+test.path, "{"+test.body+"}")
		if status != http.StatusUnprocessableEntity || !strings.Contains(text, test.key+" has no value") {
			t.Errorf("%s with %s: %d %s", test.path, test.body, status, text)
		}
	}
	route.Allow = route.Allow[:0]
	if _, err := c.SetRoutes(t.Context(), "web", []cluster.Route{route}); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("an emptied list of the Go client: %v", err)
	}
}

func TestClientSendsEmptyLists(t *testing.T) {
	a, _, c := withIngress(t)
	ctx, operator := t.Context(), a.Client(a.Operator())
	_, route := c.PutService(ctx, "web", routedService(cluster.Route{Host: "example.org", Port: 80, Allow: []string{}}))
	_, group := c.PutSecurityGroup(ctx, "db", api.PutSecurityGroup{Inbound: cluster.Rules{Allow: []cluster.Rule{}}})
	if !errors.Is(route, cluster.ErrInvalid) || !errors.Is(group, cluster.ErrInvalid) {
		t.Errorf("an empty allow: %v; no inbound rules: %v", route, group)
	}
	sure(operator.UpdateIngress(ctx, api.UpdateIngress{TrustedProxies: &[]string{"192.0.2.1"}}))(t)
	if left := sure(operator.UpdateIngress(ctx, api.UpdateIngress{TrustedProxies: new([]string)}))(t).TrustedProxies; len(left) > 0 {
		t.Errorf("%q are still trusted", left)
	}
}
