package cli_test

import (
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// reportIngress stores a node, and what its proxy reports.
func reportIngress(a *apiservertest.API, name, problem string) {
	a.Change(func(tx store.Tx) error {
		node := cluster.Node{ID: name, Hostname: name, State: cluster.NodeReady, Features: cluster.Features(), Underlay: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
		return errors.Join(state.Nodes.Put(tx, node), state.IngressNodes.Put(tx, cluster.IngressNode{Node: name, Connected: true, Problem: problem}))
	})
}

func TestUpdateIngress(t *testing.T) {
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	reportIngress(a, "first", "nginx has port 80")
	reportIngress(a, "second", "")
	settings := func(want string) {
		t.Helper()
		if got := works(t, "show", "ingress", "-f", "{{.enabled}} {{.email}} {{.trusted_proxies}}"); got != want+"\n" {
			t.Errorf("the ingress is %q, want %q", got, want)
		}
	}
	refuses(t, 2, strings.Fields("update ingress"), "nothing to change")
	refuses(t, 2, strings.Fields("update ingress --node first --disable"), "either")
	refuses(t, 2, []string{"update", "ingress", "--acme-ca", file(t, "")}, "PEM file")
	refuses(t, 3, strings.Fields("update ingress --node frist"), "first")
	refuses(t, 4, strings.Fields("update ingress --node first --email ops@example.org --trusted-proxies 10.0.0.1,10.1.0.0/16"), "stays disabled", "node first: nginx has port 80")
	settings("false ops@example.org [10.0.0.1/32 10.1.0.0/16]")
	refuses(t, 4, strings.Fields("update ingress --node first --node second"), "is enabled", "nginx")
	if out := works(t, "update", "ingress", "--node", "second", "--trusted-proxies", "10.0.0.2"); !strings.Contains(out, "second (serving)") {
		t.Errorf("it prints %q", out)
	}
	settings("true ops@example.org [10.0.0.2/32]")
	works(t, "update", "ingress", "--disable", "--address", "")
	settings("false ops@example.org [10.0.0.2/32]")
}

func TestUpdateIngressLosesItsControllerWhileItWaits(t *testing.T) {
	require.Slow(t)
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	reportIngress(a, "first", "")
	a.Change(func(tx store.Tx) error { return state.IngressNodes.Delete(tx, "first") })
	var watching atomic.Bool
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if watching.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		watching.Store(strings.HasSuffix(r.URL.Path, "/watch"))
		next.ServeHTTP(w, r)
	})
	if s := ciao(t, "update", "ingress", "--node", "first"); !strings.Contains(s.err, "not all nodes have answered yet") {
		t.Errorf("got %+v, want the advice to check the nodes", s)
	}
}

func TestRoutesAndDomains(t *testing.T) {
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	c := a.Client(a.Tenant(apiservertest.Blue))
	prints := func(command string, texts ...string) {
		t.Helper()
		out := strings.Join(strings.Fields(works(t, strings.Fields(command)...)), " ")
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("ciao %s prints %q, without %q", command, out, text)
			}
		}
	}
	reportIngress(a, "first", "")
	works(t, "update", "ingress", "--node", "first", "--accept-terms")
	_, err := c.CreateWorkload(t.Context(), api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox"})
	require.NoError(t, err)
	refuses(t, 2, strings.Fields("create service web --host shop.example.org"), "port")
	refuses(t, 2, strings.Fields("create service web --host https://shop.example.org --port 80"), "leave out the scheme")
	works(t, "create", "service", "web", "--host", "shop.example.org", "--port", "8080")
	prints("list routes", "HOST PATH SERVICE STATE CERTIFICATE shop.example.org / web:8080 waiting no domain")
	prints("create domain example.org", "pending", "_ciao-challenge.example.org")
	prints("--admin create domain example.org --tenant blue", "active")
	prints("explain route https://shop.example.org/cart", "route ok route shop.example.org leads to port 8080", "instances fails")

	_, err = c.SetRoutes(t.Context(), "web", []cluster.Route{{Host: "shop.example.org", Port: 80, Allow: []string{"10.8.0.0/16"}, Certificate: "none"}})
	require.NoError(t, err)
	works(t, "update", "service", "web", "--host", "SHOP.example.org", "--host", "shop.example.org/v1", "--port", "81")
	prints("show route shop.example.org", "web:81", "10.8.0.0/16")
	prints("show service web", "http://shop.example.org, http://shop.example.org/v1")
	refuses(t, 3, strings.Fields("update service web --remove-host shop.example.org/v2"), "no such route")
	works(t, "update", "service", "web", "--remove-host", "shop.example.org/v1")

	refuses(t, 4, strings.Fields("delete domain example.org"), "(1 in all)", "--force")
	prints("list domains", "example.org active 1")
	works(t, "delete", "domain", "example.org", "--force")
	prints("show route shop.example.org", "no domain")
}
