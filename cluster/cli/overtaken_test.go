package cli_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// intervene has commands reach the API by way of somebody who changes something, once, between the
// last look of a command and its first change.
func intervene(t *testing.T, a *apiservertest.API, change func()) {
	t.Helper()
	var once sync.Once
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet && !strings.HasSuffix(r.URL.Path, "/dry-runs") {
			once.Do(change)
		}
		next.ServeHTTP(w, r)
	})
}

// proxied has commands reach the API through a handler.
func proxied(t *testing.T, a *apiservertest.API, handle func(w http.ResponseWriter, r *http.Request, next http.Handler)) {
	t.Helper()
	operator := a.Operator()
	pair, err := tls.LoadX509KeyPair(operator, operator)
	if err != nil {
		t.Fatal(err)
	}
	own, err := a.Authority.Issue(certs.Web("127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Authority.Pool(), Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: a.Address})
	proxy.Transport = transport
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, proxy) }))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{*own.TLS()}, MinVersion: tls.VersionTLS13}
	server.StartTLS()
	t.Cleanup(func() {
		server.Close()
		transport.CloseIdleConnections()
	})
	setenv(t, client.EnvController, server.URL)
	setenv(t, client.EnvTenant, "blue")
}

// Of two who change the same thing at once, one is told so, and finds what the other has made of
// it.
func TestOvertaken(t *testing.T) {
	parallel(t)
	ignore := func(_ any, err error) error { return err }
	recipe := func(name, image string) api.CreateWorkload {
		return api.CreateWorkload{Name: name, Kind: cluster.KindContainer, Image: image}
	}
	ctx, bits := t.Context(), 26
	for _, test := range []struct {
		name    string
		command []string
		change  func(other *client.Client) error
		look    []string
		left    string
	}{
		{"quota", []string{"update", "quota", "blue", "instances", "50"},
			func(other *client.Client) error {
				return ignore(other.UpdateQuota(ctx, "blue", api.UpdateQuota{Limits: map[string]string{"instances": "7"}}))
			}, []string{"list", "quotas", "-f", "{{.name}} {{.limit}}"}, "instances 7\n"},
		{"tenant", []string{"update", "tenant", "blue", "--cidr-prefix-size", "28"},
			func(other *client.Client) error {
				return ignore(other.UpdateTenant(ctx, "blue", api.UpdateTenant{SubnetBits: &bits}))
			}, []string{"show", "tenant", "blue", "-f", "{{.subnet_bits}}"}, "26\n"},
		{"image", []string{"update", "image", "picture", "--name", "mine"},
			func(other *client.Client) error {
				return ignore(other.UpdateImage(ctx, "picture", api.UpdateImage{Name: "theirs"}))
			}, []string{"list", "images", "-f", "{{.name}}"}, "theirs\n"},
		{"a workload that is created meanwhile", []string{"apply", "-f", file(t, "workloads: [{name: new, kind: container, image: mine}]\n")},
			func(other *client.Client) error { return ignore(other.CreateWorkload(ctx, recipe("new", "theirs"))) },
			[]string{"show", "workload", "new", "-f", "{{.image}}"}, "theirs\n"},
		{"a workload that is replaced meanwhile", []string{"apply", "-f", file(t, "workloads: [{name: old, kind: container, image: mine}]\ninstances: [{name: web, workload: old}]\n")},
			func(other *client.Client) error {
				return errors.Join(other.DeleteWorkload(ctx, "old"), ignore(other.CreateWorkload(ctx, recipe("old", "theirs"))))
			}, []string{"list", "instances", "-f", "{{.name}}"}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := apiservertest.New(t)
			become(t, a)
			other := a.Client(a.Tenant(apiservertest.Blue))
			if err := errors.Join(ignore(other.CreateImage(ctx, api.CreateImage{Name: "picture", Bytes: 1})), ignore(other.CreateWorkload(ctx, recipe("old", "mine")))); err != nil {
				t.Fatal(err)
			}
			intervene(t, a, func() {
				if err := test.change(a.Client(a.Operator()).ForTenant("blue")); err != nil {
					t.Error(err)
				}
			})
			refuses(t, 4, test.command, "read it again")
			if got := works(t, test.look...); !strings.HasPrefix(got, test.left) || test.left == "" && got != "" {
				t.Errorf("%q is left, expected %q", got, test.left)
			}
		})
	}
}
