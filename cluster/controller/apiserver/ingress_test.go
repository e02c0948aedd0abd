package apiserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// withIngress returns a still API with the ingress on node "first", and a domain of blue.
func withIngress(t *testing.T) (a *apiservertest.API, operator, blue *client.Client) {
	a = apiservertest.NewStill(t)
	a.Change(func(tx store.Tx) error {
		node := cluster.Node{ID: "n1", Hostname: "first", State: cluster.NodeReady, Features: cluster.Features(), Underlay: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
		return errors.Join(state.Nodes.Put(tx, node), state.IngressNodes.Put(tx, cluster.IngressNode{Node: node.ID, Connected: true}))
	})
	operator = a.Client(a.Operator())
	sure(operator.UpdateIngress(t.Context(), api.UpdateIngress{Nodes: &[]string{"FIRST"}, AcceptTerms: new(true), Email: new("ops@example.org")}))(t)
	sure(operator.ForTenant(apiservertest.Blue).CreateDomain(t.Context(), api.CreateDomain{Name: "example.org"}))(t)
	return a, operator, a.Client(a.Tenant(apiservertest.Blue))
}

func routedService(routes ...cluster.Route) api.PutService {
	return api.PutService{Workload: "web", Recipe: &api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox"}, Routes: routes}
}

func TestRoutesBelongToNoRevision(t *testing.T) {
	_, _, c := withIngress(t)
	ctx := t.Context()
	sure(c.PutService(ctx, "web", routedService()))(t)
	_, tag, err := c.ServiceWithTag(ctx, "web")
	sure(0, err)(t)

	request := routedService(cluster.Route{Host: "Shop.Example.org.", Path: "/v1/", Port: 80, Certificate: "tls"})
	stored := []cluster.Route{{Host: "shop.example.org", Path: "/v1", Port: 80, Certificate: "tls"}}
	planned := sure(c.Plan(ctx, api.PlanRequest{Services: []api.PlannedService{{Name: "web", PutService: request}}}))(t).Services[0]
	for _, got := range []api.Applied{planned.Applied, sure(c.PutService(ctx, "web", request))(t)} {
		if !slices.Equal(got.Fields, []string{"routes"}) || got.Effect != cluster.EffectNone || got.Revision != 1 {
			t.Errorf("adding a route: %+v", got)
		}
	}
	if got := sure(c.PutService(ctx, "web", routedService(stored...)))(t); got.Result != api.PutUnchanged {
		t.Errorf("another spelling: %+v", got)
	}
	if _, err := c.IfUnchanged(tag).SetRoutes(ctx, "web", nil); cluster.CauseOf(err) != cluster.CauseChanged {
		t.Errorf("a change with the old tag: %v", err)
	}
	amend := routedService()
	amend.Amend, amend.Recipe.Image = true, "busybox:2"
	sure(c.PutService(ctx, "web", amend))(t)
	if got := sure(c.Service(ctx, "web"))(t); got.Revision != 2 || !reflect.DeepEqual(got.Routes, stored) {
		t.Errorf("after an amendment: %+v", got)
	}
	if _, err := c.PutService(ctx, "other", routedService(stored...)); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("another service with the route: %v", err)
	}
	if quota := sure(c.Quota(ctx, "blue"))(t); !slices.Contains(quota.Items, api.QuotaItem{Name: api.QuotaRoutes, Limit: "100", Used: 1}) {
		t.Errorf("the quotas are %+v", quota.Items)
	}

	sure(c.CreateSecret(ctx, "tls", []byte("text")))(t)
	if got := sure(c.Route(ctx, "shop.example.org/v1"))(t); got.Cause != cluster.CauseCertificate || !strings.Contains(got.Reason, "not a PEM file") {
		t.Errorf("the route is %+v", got)
	}
	if err := c.DeleteSecret(ctx, "tls"); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "service web uses it") {
		t.Errorf("deleting a route's secret: %v", err)
	}
	sure(c.SetRoutes(ctx, "web", nil))(t)
	sure(0, c.DeleteSecret(ctx, "tls"))(t)
}

func TestWhoSeesWhatOfTheIngress(t *testing.T) {
	a, operator, blue := withIngress(t)
	ctx := t.Context()
	want := api.Ingress{Enabled: true, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	if got := sure(blue.Ingress(ctx))(t); !reflect.DeepEqual(got, want) {
		t.Errorf("an owner sees %+v", got)
	}
	sure(blue.PutService(ctx, "web", routedService(cluster.Route{Host: "example.org", Port: 80})))(t)
	readsQuote := func(c *client.Client) (n int) {
		for _, answer := range []any{sure(c.Routes(ctx))(t), sure(c.Route(ctx, "example.org"))(t), sure(c.ExplainRoute(ctx, "example.org"))(t), sure(c.Status(ctx, 100))(t)} {
			if strings.Contains(string(sure(json.Marshal(answer))(t)), password) {
				n++
			}
		}
		return n
	}
	viewer := a.As(cluster.RoleViewer, apiservertest.Blue)
	for _, fail := range []func(store.Tx) error{
		func(tx store.Tx) error {
			return state.HostCertificates.Put(tx, cluster.HostCertificate{Name: "example.org", Tenant: apiservertest.Blue, Cause: cluster.CauseCA, Reason: password})
		},
		func(tx store.Tx) error {
			return state.IngressNodes.Put(tx, cluster.IngressNode{Node: "n1", Problem: password})
		},
	} {
		if a.Change(fail); readsQuote(blue) != 4 || readsQuote(viewer) != 0 {
			t.Errorf("the owner reads the quote in %d of 4 answers, and the viewer in %d", readsQuote(blue), readsQuote(viewer))
		}
	}
	var kinds []string
	for _, e := range sure(operator.Status(ctx, 100))(t).Items {
		kinds = append(kinds, e.Kind)
	}
	if !slices.Contains(kinds, "ingress") || slices.Contains(kinds, "route") {
		t.Errorf("the operator's status has %v, but the ingress should stand for its routes", kinds)
	}
}

func TestFloatingAddressIsExclusive(t *testing.T) {
	_, operator, _ := withIngress(t)
	ctx := t.Context()
	sure(operator.CreatePool(ctx, api.CreatePool{Name: "lab", Addresses: []string{"192.0.2.16/28"}}))(t)
	for address, want := range map[string]string{"192.0.2.1": "node first", "192.0.2.17": "pool lab", "127.0.0.2": "reserved", "172.16.0.9": "reserved"} {
		if _, err := operator.UpdateIngress(ctx, api.UpdateIngress{Address: &address}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
	if got := sure(operator.UpdateIngress(ctx, api.UpdateIngress{Address: new("192.0.2.50")}))(t); len(got.Addresses) != 1 || got.Addresses[0] != got.Address {
		t.Errorf("names should point to %v", got.Addresses)
	}
	if _, err := operator.CreatePool(ctx, api.CreatePool{Name: "more", Addresses: []string{"192.0.2.48/28"}}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a pool with the floating address: %v", err)
	}
}

// Certificates and the nodes' reports have no owner, and so take another way to a tenant's watch.
func TestWatchOfRoutes(t *testing.T) {
	a, _, blue := withIngress(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	green := a.Client(a.Tenant(apiservertest.Green))
	own, other := watching(ctx, t, blue, "route"), watching(ctx, t, green, "route", "ingress", "secret")
	sure(blue.PutService(ctx, "web", routedService(cluster.Route{Host: "example.org", Port: 80})))(t)
	own("")
	a.Change(func(tx store.Tx) error {
		return errors.Join(
			state.HostCertificates.Put(tx, cluster.HostCertificate{Name: "example.org", Tenant: apiservertest.Blue}),
			state.IngressNodes.Put(tx, cluster.IngressNode{Node: "n1", Connected: true, Challenges: []string{"token"}}))
	})
	own("")
	last := sure(green.CreateSecret(ctx, "last", []byte("text")))(t)
	if changes := other(last.ID); len(changes) > 0 {
		t.Errorf("another tenant sees %+v", changes)
	}
	a.Change(func(tx store.Tx) error {
		return state.IngressNodes.Put(tx, cluster.IngressNode{Node: "n1", Problem: "no port"})
	})
	own("")
}

func TestAuditNamesDomains(t *testing.T) {
	a, operator, blue := withIngress(t)
	if _, err := blue.CreateDomain(t.Context(), api.CreateDomain{Name: "co.uk"}); !errors.Is(err, cluster.ErrInvalid) {
		t.Fatal(err)
	}
	sure(0, blue.DeleteDomain(t.Context(), "EXAMPLE.org."))(t)
	a.Until("the audit log names the objects", func() bool {
		var got []string
		for _, r := range sure(operator.Audit(t.Context(), client.AuditFilter{}))(t).Items {
			got = append(got, r.Operation+" "+r.Object)
		}
		missing := func(want string) bool { return !slices.Contains(got, want) }
		return !slices.ContainsFunc([]string{"update-ingress ingress", "create-domain example.org", "create-domain co.uk", "delete-domain example.org"}, missing)
	})
}
