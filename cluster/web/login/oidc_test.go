package login

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/op"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
)

// withProfile makes ZITADEL's provider put the user's profile into ID tokens.
type withProfile struct{ *storage.Storage }

func (s withProfile) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	client, err := s.Storage.GetClientByClientID(ctx, id)
	return profileClient{client}, err
}

type profileClient struct{ op.Client }

func (profileClient) IDTokenUserinfoClaimsAssertion() bool { return true }

func TestOIDC(t *testing.T) {
	var routes http.Handler
	issuer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { routes.ServeHTTP(w, r) }))
	defer issuer.Close()
	transport := issuer.Client().Transport
	a := apiservertest.New(t, func(c *user.Config) { c.OIDC = user.OIDC{Issuer: issuer.URL, ClientID: "ciao", Transport: transport} })
	d := startDaemon(t, func(origin string) Config {
		clients := map[string]*storage.Client{"ciao": storage.WebClient("ciao", "secret", origin+CallbackPath)}
		routes = exampleop.SetupServer(issuer.URL, withProfile{storage.NewStorageWithClients(storage.NewUserStore(issuer.URL), clients)}, slog.New(slog.DiscardHandler), false)
		settings := config.Web{URL: origin, OIDC: config.OIDC{Issuer: issuer.URL, ClientID: "ciao", Label: "Example", Scopes: []string{"openid", "email"}}}
		return Config{Client: a.Anonymous(), Provider: NewProvider(settings, "secret", transport)}
	})

	// authorize logs in at the provider, and returns the address that it sends the browser to.
	// change alters the authorization request on its way.
	authorize := func(b *browser, change func(url.Values)) string {
		t.Helper()
		b.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
			if query := r.URL.Query(); r.URL.Path == "/auth" {
				change(query)
				r.URL.RawQuery = query.Encode()
			} else if r.URL.Path == CallbackPath {
				return http.ErrUseLastResponse
			}
			return nil
		}
		defer func() { b.CheckRedirect = nil }()
		form := b.get("/login/oidc?next=/t/blue/events").expect(http.StatusOK).hidden()
		form.Set("username", "test-user@127.0.0.1")
		form.Set("password", "verysecure")
		return b.post(issuer.URL+"/login/username", form).expect(http.StatusFound).Header.Get("Location")
	}
	unchanged := func(url.Values) {}

	b := d.browser("")
	b.get("/t/blue/events").expect(http.StatusOK, "Log in with Example", `href="/login/oidc?next=%2Ft%2Fblue%2Fevents"`)
	b.get(authorize(b, func(q url.Values) { q.Set("nonce", "other") })).expect(http.StatusBadGateway)
	b.get(authorize(b, func(q url.Values) { q.Set("code_challenge", q.Get("code_challenge")[1:]+"A") })).expect(http.StatusBadGateway)
	b.get(authorize(b, unchanged)+"&error=access_denied").expect(http.StatusForbidden, "refused: access_denied")

	callback, otherTab := authorize(b, unchanged), authorize(b, unchanged)
	d.browser("").get(callback).expect(http.StatusBadRequest, "not started in this browser")
	d.move() // neither a log-in in progress nor a session is tied to one daemon
	b.get(callback).at("/t/blue/events")
	d.move()
	b.get(callback).expect(http.StatusBadRequest)
	b.get("/").expect(http.StatusOK, "no role yet", "test-user@zitadel.ch")

	must[api.User](t)(a.Client(a.Operator()).ForTenant("blue").UpdateUser(t.Context(), "test-user@zitadel.ch", api.UpdateUser{Role: cluster.RoleViewer}))
	b.get(otherTab).expect(http.StatusOK).at("/t/blue/events")

	abandoning := d.browser("")
	for range maxAttempts + 2 {
		abandoning.get("/login/oidc")
	}
	if cookies := abandoning.get("/login").Request.Cookies(); len(cookies) != maxAttempts {
		t.Errorf("%d cookies of abandoned log-ins", len(cookies))
	}
	issuer.Close()
	d.gate.provider.known.Store(nil)
	abandoning.get("/login/oidc").expect(http.StatusBadGateway, "Log in with Example")
}
