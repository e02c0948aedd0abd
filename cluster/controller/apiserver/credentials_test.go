package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user/usertest"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// withHeader adds a header to the requests of a client, and shares its connections.
func withHeader(c *http.Client, name, value string) *http.Client {
	return &http.Client{Transport: adding{c.Transport, name, value}}
}

func bearing(c *http.Client, token string) *http.Client {
	return withHeader(c, "Authorization", "Bearer "+token)
}

type adding struct {
	http.RoundTripper
	name, value string
}

func (a adding) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set(a.name, a.value)
	return a.RoundTripper.RoundTrip(r)
}

// people is a server over HTTP/2 with the tenants red and yellow, and ann as a member of red.
type people struct {
	*Server
	db     *store.DB
	client func(organization string) *http.Client
	ann    state.User
	token  string // of ann's session
}

func servePeople(t *testing.T) (p people) {
	node := newTalkative(t)
	for id, name := range map[string]string{red: "red", yellow: "yellow"} {
		_, err := node.CreateTenant(t.Context(), usecase.TenantRequest{ID: id, Name: name})
		require.NoError(t, err)
	}
	p.db = node.db
	p.Server, p.client = serve(t, node, newMemory(), true)
	p.ann, p.token = usertest.Session(t, p.db, "", "ann", cluster.RoleMember, red)
	return p
}

func wantStatus(t *testing.T, what string, c *http.Client, method, path string, want int) {
	t.Helper()
	if status, text := fetch(t, c, method, path, "{}"); status != want {
		t.Errorf("%s: %d %s, want %d", what, status, text, want)
	}
}

func TestTokenReplacesCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := servePeople(t)
		operator := p.client("admin")
		wantStatus(t, "no token", operator, "GET", "/v1/nodes", http.StatusOK)
		wantStatus(t, "a member's token", bearing(operator, p.token), "GET", "/v1/nodes", http.StatusForbidden)
		wantStatus(t, "a wrong token", bearing(operator, p.token+"x"), "GET", "/v1/nodes", http.StatusUnauthorized)
		wantStatus(t, "an empty token", bearing(operator, ""), "GET", "/v1/nodes", http.StatusUnauthorized)
		wantStatus(t, "another scheme", withHeader(operator, "Authorization", "Basic eDp5"), "GET", "/v1/nodes", http.StatusOK)
	})
}

func TestConnectionDoesNotOutliveItsCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, err := certs.NewAuthority("test", time.Hour)
		require.NoError(t, err)
		pair, err := authority.Issue(certs.User("someone", red))
		require.NoError(t, err)
		s, conn := New(Config{ClientCAs: authority.Pool()}), &connection{}
		peer := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.TLS().Leaf}}
		_, err = s.verify(conn, peer)
		require.NoError(t, err)
		time.Sleep(time.Hour + time.Minute)
		if leaf, err := s.verify(conn, peer); leaf == nil || err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("after the chain has expired: %v", err)
		}
	})
}

func TestRunningRequestsEndWithinFiveSeconds(t *testing.T) {
	becomes := func(role cluster.Role) func(store.Tx, state.User) error {
		return func(tx store.Tx, user state.User) error { return state.Users.Put(tx, user.WithRole(red, role)) }
	}
	for name, test := range map[string]struct {
		change func(store.Tx, state.User) error
		ends   bool
	}{
		"deleted":  {state.Users.Remove, true},
		"demoted":  {becomes(cluster.RoleViewer), true},
		"promoted": {becomes(cluster.RoleOwner), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := servePeople(t)
				ended := make(chan struct{}, 2)
				for _, c := range []*http.Client{bearing(p.client(""), p.token), p.client("user:" + p.ann.ID)} {
					answer, leave := ask(t, c, "/v1/watch")
					defer leave()
					go func() {
						_, _ = io.Copy(io.Discard, answer.Body)
						ended <- struct{}{}
					}()
				}
				looptest.Write(t, p.db, func(tx store.Tx) error { return test.change(tx, p.ann) })
				time.Sleep(5 * time.Second)
				if want := map[bool]int{true: 2}[test.ends]; len(ended) != want {
					t.Errorf("%d watches have ended, want %d", len(ended), want)
				}
			})
		})
	}
}

func TestLogOutEndsOnlyItsOwnWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := servePeople(t)
		session := bearing(p.client(""), p.token)
		ended := make(chan string, 2)
		for name, c := range map[string]*http.Client{"session": session, "certificate": p.client("user:" + p.ann.ID)} {
			answer, leave := ask(t, c, "/v1/watch")
			defer leave()
			go func() {
				_, _ = io.Copy(io.Discard, answer.Body)
				ended <- name
			}()
		}
		wantStatus(t, "log-out", session, "DELETE", "/v1/caller/session", http.StatusNoContent)
		time.Sleep(5 * time.Second)
		if n := len(ended); n != 1 || <-ended != "session" {
			t.Errorf("%d watches have ended, want only the session's", n)
		}
	})
}

func TestTenantsShareAnAddressFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := servePeople(t)
		_, bob := usertest.Session(t, p.db, "", "bob", cluster.RoleMember, yellow)
		p.connections.size = 1
		shared := p.client("")
		wantStatus(t, "red's connection", bearing(shared, p.token), "GET", "/v1/workloads", http.StatusOK)
		wantStatus(t, "yellow's connection", bearing(p.client(""), bob), "GET", "/v1/workloads", http.StatusOK)
		for range MaxRequests {
			p.limits.requests.try(red)
		}
		wantStatus(t, "red at its limit", bearing(shared, p.token), "GET", "/v1/workloads", http.StatusTooManyRequests)
		if page := p.config.Audit.List(red, audit.Filter{Search: "rate-limited"}); page.Total != 1 {
			t.Errorf("%d audit records say rate-limited, want 1", page.Total)
		}
		wantStatus(t, "yellow on the same connection", bearing(shared, bob), "GET", "/v1/workloads", http.StatusOK)
	})
}

func TestAnonymousRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := servePeople(t)
		proxy := p.client("")
		from := func(address string) *http.Client { return withHeader(proxy, "X-Forwarded-For", address) }
		// stall sends requests whose bodies never come.
		stall := func(c *http.Client, n int) {
			for range n {
				body, w := io.Pipe()
				request, err := http.NewRequestWithContext(t.Context(), "POST", "https://controller"+api.JoinPath, body)
				require.NoError(t, err)
				t.Cleanup(func() { _ = w.Close() })
				go func() {
					if answer, err := c.Do(request); err == nil {
						_ = answer.Body.Close()
					}
				}()
				synctest.Wait()
			}
		}
		if status, _ := fetch(t, proxy, "POST", api.JoinPath, strings.Repeat(" ", MaxAnonymousBody+1)); status != http.StatusRequestEntityTooLarge {
			t.Errorf("a large body: %d", status)
		}
		p.limits.anonymous.size = MaxForwardedRequests + 1
		stall(from("192.0.2.1"), MaxForwardedRequests)
		wantStatus(t, "the same client", from("192.0.2.1"), "POST", api.JoinPath, http.StatusTooManyRequests)
		wantStatus(t, "another client", from("192.0.2.2"), "POST", api.JoinPath, http.StatusUnprocessableEntity)
		stall(proxy, 1)
		wantStatus(t, "a new claim of a busy peer", from("192.0.2.3"), "POST", api.JoinPath, http.StatusTooManyRequests)
		wantStatus(t, "a session", bearing(proxy, p.token), "GET", "/v1/workloads", http.StatusOK)
	})
}

func TestObserversSeeEveryCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := servePeople(t)
		_, bob := usertest.Session(t, p.db, "", "bob", cluster.RoleViewer, red)
		seen := make(chan *call, 1)
		p.observe(func(_ context.Context, c *call) { seen <- c })
		proxy := withHeader(p.client(""), "X-Forwarded-For", "198.51.100.1, 192.0.2.1")
		for _, test := range []struct {
			token, caller, scope string
			status               int
		}{
			{"nobody", "", "", http.StatusUnauthorized},
			{bob, "bob@red", red, http.StatusForbidden},
			{p.token, "ann@red", red, http.StatusNotFound},
		} {
			fetch(t, bearing(proxy, test.token), "DELETE", "/v1/volumes/v", "")
			c := <-seen
			if c.operation.OperationID != "delete-volume" || c.caller.Name != test.caller || c.scope != test.scope || c.status != test.status ||
				c.problem == nil || c.origin.Forwarded != netip.MustParseAddr("192.0.2.1") {
				t.Errorf("token %s: %+v", test.token, c)
			}
		}
	})
}

func TestOperationsNeedAFittingRow(t *testing.T) {
	s := New(Config{})
	to := s.audiences(newAPI(http.NewServeMux(), "test"))
	for _, id := range []string{"no-such-operation", "list-instances"} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s was registered for operators", id)
				}
			}()
			handleEmpty(s, to.operators, operation(id, "GET", "/"+id, "", ""), func(context.Context, *struct{}) error { return nil })
		}()
	}
}
