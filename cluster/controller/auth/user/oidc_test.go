package user

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const issuerURL = "https://id.example"

// provider is an issuer that is reached without a network.
type provider struct {
	oidctest.Server
	key  *ecdsa.PrivateKey
	down string // paths with this prefix fail
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.down != "" && strings.HasPrefix(r.URL.Path, p.down) {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Result(), nil
}

func newProvider() *provider {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	p := &provider{key: key}
	p.PublicKeys = []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "1", Algorithm: oidc.ES256}}
	p.Algorithms = []string{oidc.ES256}
	p.SetIssuer(issuerURL)
	return p
}

func (f *fixture) useOIDC() *provider {
	p := newProvider()
	f.config.OIDC = OIDC{Issuer: issuerURL, ClientID: "ciao", Transport: p}
	return p
}

type claims map[string]any

// token signs valid claims with changes.
func (p *provider) token(changes claims) string {
	now := time.Now().Unix()
	c := claims{"iss": issuerURL, "aud": "ciao", "sub": "1", "iat": now, "exp": now + 3600, "nonce": rand.Text()}
	maps.Copy(c, changes)
	text, _ := json.Marshal(c)
	return oidctest.SignIDToken(p.key, "1", oidc.ES256, string(text))
}

func (f *fixture) logInAs(p *provider, c claims) Login {
	f.t.Helper()
	login, err := f.LogInWithIDToken(f.t.Context(), p.token(c))
	f.want(nil, err)
	return login
}

func TestIDTokenRefusals(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		p := f.useOIDC()
		for _, p.down = range []string{"/", "/keys"} {
			f.want(cluster.ErrUnavailable, errOf(f.LogInWithIDToken(t.Context(), p.token(nil))))
		}
		p.down = ""
		time.Sleep(time.Second) // the library forgets its failed request in the background
		used := claims{"nonce": "once"}
		f.logInAs(p, used)
		now := time.Now().Unix()
		for name, token := range map[string]string{
			"replayed with another signature": p.token(used),
			"garbage":                         "a.b.c",
			"another key":                     newProvider().token(nil),
			"another issuer":                  p.token(claims{"iss": "https://other.example"}),
			"another audience":                p.token(claims{"aud": "other"}),
			"another party":                   p.token(claims{"aud": []string{"ciao", "other"}, "azp": "other"}),
			"expired":                         p.token(claims{"exp": now - 1}),
			"old":                             p.token(claims{"iat": now - 601}),
			"from the future":                 p.token(claims{"iat": now + 301}),
			"no subject":                      p.token(claims{"sub": ""}),
		} {
			if _, err := f.LogInWithIDToken(t.Context(), token); !errors.Is(err, ErrDenied) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestNewcomerTakesOverNobody(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.active("ann@blue", owner)
		invited := f.invited("root", operator)
		p := f.useOIDC()
		f.ended(ann.Token)
		f.want(errNoPassword, errOf(f.LogIn(t.Context(), "ann@blue", secret, "", home)))
		f.want(errNoPassword, errOf(f.AcceptInvitation(t.Context(), invited.Token, secret, "", home)))
		f.want(errNoPassword, errOf(f.Create(t.Context(), f.root, blue, "bob", "")))

		for i, c := range []struct {
			claims claims
			name   string // a final hyphen stands for a suffix
		}{
			{claims{"email": "Kim@Example.com", "email_verified": true}, "kim@example.com"},
			{claims{"email": "kim@example.com", "email_verified": "true"}, "kim@example.com-"},
			{claims{"email": "boss@example.com", "preferred_username": "boss@example.com"}, "boss-example-com"},
			{claims{"email": "ann@blue", "email_verified": true, "preferred_username": "ann@blue"}, "ann-blue"},
			{claims{"email": "\u212aay@example.com", "email_verified": true}, "user"},
			{claims{"preferred_username": "root"}, "root-"},
			{claims{"preferred_username": invited.ID}, invited.ID + "-"},
			{claims{"preferred_username": "<b>\x1b[2J" + strings.Repeat("x", 99)}, "b-2j" + strings.Repeat("x", 49)},
		} {
			c.claims["sub"] = fmt.Sprint(i)
			who := f.caller(f.logInAs(p, c.claims).Token)
			if strings.HasSuffix(c.name, "-") {
				c.name += who.User[:8]
			}
			if who.Name != c.name || who.Operator || len(who.Roles) > 0 {
				t.Errorf("%v became %+v", c.claims, who)
			}
		}
		f.want(nil, f.setRole(f.ofBlue, blue, "kim@example.com", member))
		if who := f.logInAs(p, claims{"sub": "0", "email": "new@example.com", "email_verified": true}).Caller; who.Roles[blue] != member {
			t.Errorf("with another address, kim is %+v", who)
		}
	})
}

func TestNewcomersAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		p := f.useOIDC()
		kept := f.logInAs(p, nil).User.ID
		for i := range MaxNewcomers - 1 {
			f.write(func(tx store.Tx) error {
				return state.Users.Add(tx, state.User{ID: uuid.NewString(), Name: fmt.Sprint("u", i), Newcomer: true, Seen: time.Now()})
			})
		}
		f.want(cluster.ErrOverQuota, errOf(f.LogInWithIDToken(t.Context(), p.token(claims{"sub": "2"}))))
		f.logInAs(p, nil)
		f.want(nil, f.setRole(f.ofBlue, blue, kept, viewer))
		f.logInAs(p, claims{"sub": "2"})

		time.Sleep(NewcomerLife + time.Second)
		f.runLoop()()
		if r := f.latest(); state.Users.Len(r) != 1 || !state.Users.Has(r, kept) || state.Sessions.Len(r)+state.UsedIDTokens.Len(r) != 0 {
			t.Errorf("%d users, %d sessions and %d ID tokens are left", state.Users.Len(r), state.Sessions.Len(r), state.UsedIDTokens.Len(r))
		}
	})
}

// Microsoft Entra ID dates its tokens five minutes into the past.
func TestBackdatedIDTokenWorksOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		p, issued := f.useOIDC(), time.Now().Unix()-300
		token := p.token(claims{"iat": issued, "nbf": issued})
		time.Sleep(2 * time.Second)
		f.want(nil, errOf(f.LogInWithIDToken(t.Context(), token)))
		for range 30 {
			f.runLoop()()
			f.want(ErrDenied, errOf(f.LogInWithIDToken(t.Context(), token)))
			// A controller whose clock is ahead must not delete what another still needs.
			if remembered := state.UsedIDTokens.Len(f.latest()) == 1; remembered != (time.Since(time.Unix(issued, 0)) <= idTokenAge+clockSkew) {
				t.Fatalf("after %s, the token is remembered: %t", time.Since(time.Unix(issued, 0)), remembered)
			}
			time.Sleep(29 * time.Second)
		}
	})
}

func TestFilterOfNewUsers(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		p := f.useOIDC()
		email := func(address string, verified any) claims { return claims{"email": address, "email_verified": verified} }
		claim := func(name string, values ...string) Filter { return Filter{Claims: map[string][]string{name: values}} }
		domain := Filter{Domains: []string{"other.example", "Ink.example"}}
		both := Filter{domain.Domains, claim("hd", "ink.example").Claims}
		for i, c := range []struct {
			filter   Filter
			claims   claims
			admitted bool
		}{
			{domain, email("Kim@INK.example", true), true},
			{domain, email("kim@ink.example", "true"), true},
			{domain, email("kim@ink.example", false), false},
			{domain, email("kim@ink.example", nil), false},
			{domain, email("kim@pink.example", true), false},
			{domain, email("kim@a.ink.example", true), false},
			{domain, email("kim@ink.example.org", true), false},
			{domain, email("kim@in\u212a.example", true), false},
			{both, email("kim@ink.example", true), false},
			{both, claims{"email": "kim@ink.example", "email_verified": true, "hd": "ink.example"}, true},
			{claim("email", "kim@ink.example"), email("kim@ink.example", true), true},
			{claim("email", "kim@ink.example"), email("kim@ink.example", false), false},
			{claim("groups", "ops", "dev"), claims{"groups": []string{"sales", "dev"}}, true},
			{claim("groups", "dev"), claims{"groups": "dev"}, true},
			{claim("groups", "dev"), claims{"groups": []string{"developers"}}, false},
			{claim("groups", "<nil>"), claims{"groups": nil}, false},
			{claim("realm_access.roles", "dev"), claims{"realm_access": claims{"roles": []string{"dev"}}}, true},
			{claim("https://ink.example/staff", "true"), claims{"https://ink.example/staff": true}, true},
			{claim("org", "12345678901234567890"), claims{"org": uint64(12345678901234567890)}, true},
		} {
			f.config.OIDC.NewUsers, c.claims["sub"] = c.filter, fmt.Sprint("s", i)
			before := state.Users.Len(f.latest())
			_, err := f.LogInWithIDToken(t.Context(), p.token(c.claims))
			if added := state.Users.Len(f.latest()) > before; added != c.admitted || errors.Is(err, ErrDenied) == c.admitted {
				t.Errorf("%v with %v: added %t, %v", c.filter, c.claims, added, err)
			}
		}

		// Of those who came before the filter, only users with a role stay.
		f.config.OIDC.NewUsers = Filter{}
		f.logInAs(p, claims{"sub": "stranger"})
		f.want(nil, f.setRole(f.ofBlue, blue, f.logInAs(p, claims{"sub": "contractor"}).User.ID, member))
		f.config.OIDC.NewUsers = domain
		f.logInAs(p, claims{"sub": "contractor"})
		f.want(ErrDenied, errOf(f.LogInWithIDToken(t.Context(), p.token(claims{"sub": "stranger"}))))
	})
}
