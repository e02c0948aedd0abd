package route

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRoutesOfOneTenantMustAgree(t *testing.T) {
	withFixture(t, func(f *fixture) {
		shop := cluster.Route{Host: "shop.example.org"}
		f.grant(blueID, "example.org")
		f.serve(greenID, "squatter", shop)
		f.serve(blueID, "web", shop)
		f.serve(blueID, "other")
		f.refused(f.set(blueID, "other", cluster.Route{Host: "SHOP.example.org.", Path: "/"}), cluster.ErrConflict, "service web has route shop.example.org")
		f.refused(f.set(blueID, "other", cluster.Route{Host: shop.Host, Path: "/api", Certificate: "none"}), cluster.ErrConflict, "a host has one certificate")
		require.NoError(t, f.set(blueID, "other", cluster.Route{Host: shop.Host, Path: "/api"}))

		holder := func() string {
			r, err := Find(f.db.Latest(), state.Operator, "https://Shop.example.org/")
			require.NoError(t, err)
			return r.Service.Name
		}
		require.NoError(t, f.add(blueID, "next", cluster.ServiceSpec{Project: "web", Routes: []cluster.Route{shop}}))
		before := holder()
		require.NoError(t, f.set(blueID, "web"))
		if after := holder(); before != "web" || after != "next" {
			t.Errorf("within a project, the host moved from %s to %s", before, after)
		}

		late := cluster.Route{Host: "late.example.org"}
		f.overtake = func() { require.NoError(t, f.set(blueID, "web", late)) }
		f.refused(f.set(blueID, "other", late), cluster.ErrConflict, "service web has route")
	})
}

func TestLocalhostDefaultsToPlainHTTP(t *testing.T) {
	var urls []string
	for _, r := range cluster.StoredRoutes([]cluster.Route{{Host: "Shop.LOCALHOST."}, {Host: "own.localhost", Certificate: "tls"}, {Host: "localhost.example.org"}}) {
		urls = append(urls, r.URL())
	}
	if got, want := strings.Join(urls, " "), "http://shop.localhost https://own.localhost https://localhost.example.org"; got != want {
		t.Errorf("the URLs are %s, want %s", got, want)
	}
}

func TestRoutesNeedQuotaAPortAndAddresses(t *testing.T) {
	withFixture(t, func(f *fixture) {
		a, b := cluster.Route{Host: "a.example.org"}, cluster.Route{Host: "b.example.org"}
		f.must(func(tx store.Tx) error {
			tenant, _ := state.Tenants.Get(tx, blueID)
			tenant.Quota.Routes = 1
			return state.Tenants.Put(tx, tenant)
		})
		f.serve(blueID, "web", a)
		f.refused(f.set(blueID, "web", a, b), cluster.ErrOverQuota, "quota routes")
		f.must(func(tx store.Tx) error {
			s, _ := state.ServiceNamed(tx, blueID, "web")
			return state.RemoveService(tx, s)
		})

		second := cluster.PortSpec{Port: 9090, Protocol: cluster.TCP}
		f.refused(f.add(blueID, "two", cluster.ServiceSpec{Routes: []cluster.Route{b}}, second), cluster.ErrInvalid, "routes[0].port")
		require.NoError(t, f.add(blueID, "two", cluster.ServiceSpec{Routes: []cluster.Route{{Host: b.Host, Redirect: a.Host}}}, second))

		// A /29 has five addresses: one for the service, three for its instances, and one link.
		require.NoError(t, f.add(greenID, "web", cluster.ServiceSpec{Count: 3}))
		require.NoError(t, f.useNodes("a", "b"))
		f.refused(f.set(greenID, "web", a), cluster.ErrNoCapacity, "the ingress needs 2")
		require.NoError(t, f.useNodes("a"))
		require.NoError(t, f.set(greenID, "web", a))
		require.NoError(t, f.add(greenID, "later", cluster.ServiceSpec{}))
		web, _ := state.ServiceNamed(f.db.Latest(), greenID, "web")
		if later, _ := state.ServiceNamed(f.db.Latest(), greenID, "later"); later.Subnet == web.Subnet {
			t.Error("another service has taken the address of the link")
		}
	})
}

func TestSharedPortsAreReserved(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.site.SharedPorts = true
		publish := func(name string, port int, protocol cluster.Protocol) error {
			return f.add(blueID, name, cluster.ServiceSpec{}, cluster.PortSpec{Port: 1, Last: 10, Published: port, Protocol: protocol, Address: cluster.AtCNCI})
		}
		f.overtake = func() { require.NoError(t, f.useNodes("a")) }
		f.refused(publish("web", 75, cluster.TCP), cluster.ErrConflict, "port 80/tcp of the machines is reserved for the ingress")
		require.NoError(t, publish("quic", 443, cluster.UDP))

		require.NoError(t, f.useNodes())
		f.overtake = func() { require.NoError(t, publish("proxy", 443, cluster.TCP)) }
		f.refused(f.useNodes("a"), cluster.ErrConflict, "service proxy of tenant blue publishes port 443/tcp")

		f.site.SharedPorts = false
		require.NoError(t, errors.Join(f.useNodes("a"), publish("web", 80, cluster.TCP)))
	})
}

func TestSettingsAreValidated(t *testing.T) {
	withFixture(t, func(f *fixture) {
		root, key := selfSigned(t, "ca.example.org", 1)
		for want, update := range map[string]Update{
			"address: \"2001:db8::1\"": {Address: new("2001:db8::1")},
			"address: \"10.0.0.1/24\"": {Address: new("10.0.0.1/24")},
			"trusted_proxies[1]":       {TrustedProxies: &[]string{"10.0.0.1", "cdn"}},
			"let every client forge":   {TrustedProxies: &[]string{"::/0"}},
			"email":                    {Email: new("Ops <ops@example.org>")},
			"must be an https URL":     {ACMEDirectory: new("http://ca.example.org/directory")},
			"without a password":       {ACMEDirectory: new("https://a:b@ca.example.org/directory")},
			"without a key":            {ACMECA: new(root + key)},
			"acme_ca":                  {ACMECA: new(root + root[:len(root)/2])},
		} {
			f.refused(f.manager.Update(f.Context(), update), cluster.ErrInvalid, want)
		}
		f.must(func(tx store.Tx) error { return state.Nodes.Put(tx, cluster.Node{ID: "old", Hostname: "old"}) })
		f.refused(f.useNodes("a", "old"), cluster.ErrConflict, "the version of node old has no ingress")

		f.configure(func(s *cluster.Ingress) { s.Holder = "a" })
		require.NoError(t, f.manager.Update(f.Context(), Update{Nodes: &[]string{"b", "a", "b"}, Address: new("192.0.2.50"), ACMECA: new("\ufeff" + root + "comment\n")}))
		require.NoError(t, f.manager.Update(f.Context(), Update{Address: new("")}))
		if s := Settings(f.db.Latest()); strings.Join(s.Nodes, " ") != "a b" || s.Address.IsValid() || s.ACMECA != root || s.Holder != "a" {
			t.Errorf("the settings are %+v", s)
		}
	})
}
