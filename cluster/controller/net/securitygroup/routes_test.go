package securitygroup

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestExplainNamesRoutes(t *testing.T) {
	w := newWorld(t)
	w.put(blue, "office", "'inbound':[{'from':'192.0.2.0/24'}]")
	spec := in("office")
	spec.Health = &cluster.Health{Port: 80}
	add(w, state.Domains.Table, cluster.Domain{ID: "domain", Name: "example.org", Tenant: blue})
	add(w, state.Services.Table, cluster.Service{
		ID: "web", Name: "web", Tenant: blue, Subnet: blue, Current: cluster.Revision{Recipe: cluster.Recipe{Spec: spec}},
		Spec: cluster.ServiceSpec{Routes: []cluster.Route{
			{Host: "shop.example.org"},
			{Host: "shop.example.org", Path: "/cart", Allow: []string{"10.8.0.0/16"}},
			{Host: "admin.example.org", Port: 81, Allow: []string{"10.8.0.0/16", "2001:db8::/32"}},
			{Host: "www.example.org", Redirect: "shop.example.org"},
			{Host: "unclaimed.example.net", Port: 82},
		}},
	})
	w.instance(cluster.Instance{Name: "web-1", Service: "web", Spec: spec})
	w.instance(cluster.Instance{Name: "plain"})
	add(w, state.ExternalIPs.Table, cluster.ExternalIP{Address: netip.MustParseAddr("203.0.113.7"), Tenant: blue, Service: "web", Subnet: blue})
	check := func(question string, allowed bool, routes string) {
		t.Helper()
		words := strings.Fields(question)
		answers, err := Explain(w.db.Latest(), blue, Question{words[0], words[1], cluster.Protocol(words[2]), words[3]})
		require.NoError(t, err)
		a := answers[0]
		if a.Allowed != allowed || !strings.Contains(a.Reason, routes) || strings.Count(a.Reason, "route ") != strings.Count(routes, "route ") {
			t.Errorf("%s:\n got %t, %s\nwant %t, %s", question, a.Allowed, a.Reason, allowed, routes)
		}
	}
	check("198.18.0.1 web tcp 80", false, "") // the ingress is not enabled

	add(w, state.Ingress, cluster.Ingress{Nodes: []string{"new"}})
	const shop = "route https://shop.example.org admits everybody; route https://shop.example.org/cart admits only 10.8.0.0/16"
	const admin = "route https://admin.example.org admits only 10.8.0.0/16, 2001:db8::/32"
	check("198.18.0.1 web tcp 80", true, shop+"; a direct connection is refused, because security group office")
	check("198.18.0.1 web-1 tcp 80", true, shop)
	check("192.0.2.9 web tcp 80", true, shop+"; for a direct connection, security group office")
	check("198.18.0.1 203.0.113.7 tcp 80", false, shop)
	check("plain web tcp 80", false, shop)
	check("198.18.0.1 web tcp 81", false, admin)
	check("10.8.0.1 web tcp 81", true, admin)
	check("2001:db8::1 web tcp 81", true, admin)
	check("198.18.0.1 web tcp 82", false, "")
	check("198.18.0.1 web udp 80", false, "")
	check("198.18.0.1 plain tcp 80", true, "")
}
