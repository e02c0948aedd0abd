package apiserver

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/access"
	"github.com/ciaocloud/ciao/cluster/api"
)

// directory is a Users whose tokens are the ids of its users.
type directory struct{ callers sync.Map }

func (d *directory) grant(user, tenant string, role cluster.Role) {
	d.callers.Store(user, access.Caller{Name: user, User: user, By: cluster.BySession, Roles: map[string]cluster.Role{tenant: role}})
}

func (d *directory) IdentifyUser(_ context.Context, id string) (access.Caller, error) {
	if who, found := d.callers.Load(id); found {
		return who.(access.Caller), nil
	}
	return access.Caller{}, fmt.Errorf("%w: no such user", cluster.ErrPermission)
}

func (d *directory) IdentifyToken(ctx context.Context, token string) (access.Caller, error) {
	return d.IdentifyUser(ctx, token)
}

func (d *directory) CheckToken(ctx context.Context, token string) (access.Caller, error) {
	return d.IdentifyUser(ctx, token)
}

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

// serveUsers is serve over HTTP/2, with ann as a member of red.
func serveUsers(t *testing.T) (*Server, *directory, func(organization string) *http.Client) {
	users := &directory{}
	users.grant("ann", red, cluster.RoleMember)
	server, client := serve(t, newTalkative(t), newMemory(), true)
	server.config.Users = users
	return server, users, client
}

func wantStatus(t *testing.T, what string, c *http.Client, method, path string, want int) {
	t.Helper()
	if status, text := fetch(t, c, method, path, "{}"); status != want {
		t.Errorf("%s: %d %s, want %d", what, status, text, want)
	}
}

func TestTokenReplacesCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, client := serveUsers(t)
		operator := client("admin")
		wantStatus(t, "no token", operator, "GET", "/v1/nodes", http.StatusOK)
		wantStatus(t, "a member's token", bearing(operator, "ann"), "GET", "/v1/nodes", http.StatusForbidden)
		wantStatus(t, "a wrong token", bearing(operator, "bob"), "GET", "/v1/nodes", http.StatusUnauthorized)
		wantStatus(t, "an empty token", bearing(operator, ""), "GET", "/v1/nodes", http.StatusUnauthorized)
		wantStatus(t, "another scheme", withHeader(operator, "Authorization", "Basic eDp5"), "GET", "/v1/nodes", http.StatusOK)
	})
}

func TestRunningRequestsEndWithinFiveSeconds(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*directory)
		ends   bool
	}{
		"deleted":  {func(d *directory) { d.callers.Delete("ann") }, true},
		"demoted":  {func(d *directory) { d.grant("ann", red, cluster.RoleViewer) }, true},
		"promoted": {func(d *directory) { d.grant("ann", red, cluster.RoleOwner) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, users, client := serveUsers(t)
				ended := make(chan struct{}, 2)
				for _, c := range []*http.Client{bearing(client(""), "ann"), client("user:ann")} {
					answer, leave := ask(t, c, "/v1/watch")
					defer leave()
					go func() {
						_, _ = io.Copy(io.Discard, answer.Body)
						ended <- struct{}{}
					}()
				}
				test.change(users)
				time.Sleep(5 * time.Second)
				if want := map[bool]int{true: 2}[test.ends]; len(ended) != want {
					t.Errorf("%d watches have ended, want %d", len(ended), want)
				}
			})
		})
	}
}

func TestTenantsShareAnAddressFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, users, client := serveUsers(t)
		users.grant("bob", yellow, cluster.RoleMember)
		server.connections.size = 1
		shared := client("")
		wantStatus(t, "red's connection", bearing(shared, "ann"), "GET", "/v1/workloads", http.StatusOK)
		wantStatus(t, "yellow's connection", bearing(client(""), "bob"), "GET", "/v1/workloads", http.StatusOK)
		for range MaxRequests {
			server.limits.requests.try(red)
		}
		wantStatus(t, "red at its limit", bearing(shared, "ann"), "GET", "/v1/workloads", http.StatusTooManyRequests)
		wantStatus(t, "yellow on the same connection", bearing(shared, "bob"), "GET", "/v1/workloads", http.StatusOK)
	})
}

func TestAnonymousRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, _, client := serveUsers(t)
		proxy := client("")
		from := func(address string) *http.Client { return withHeader(proxy, "X-Forwarded-For", address) }
		// stall sends requests whose bodies never come.
		stall := func(c *http.Client, n int) {
			for range n {
				body, w := io.Pipe()
				request, err := http.NewRequestWithContext(t.Context(), "POST", "https://controller"+api.JoinPath, body)
				must(t, err)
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
		server.limits.anonymous.size = MaxForwardedRequests + 1
		stall(from("192.0.2.1"), MaxForwardedRequests)
		wantStatus(t, "the same client", from("192.0.2.1"), "POST", api.JoinPath, http.StatusTooManyRequests)
		wantStatus(t, "another client", from("192.0.2.2"), "POST", api.JoinPath, http.StatusUnprocessableEntity)
		stall(proxy, 1)
		wantStatus(t, "a new claim of a busy peer", from("192.0.2.3"), "POST", api.JoinPath, http.StatusTooManyRequests)
		wantStatus(t, "a session", bearing(proxy, "ann"), "GET", "/v1/workloads", http.StatusOK)
	})
}

func TestObserversSeeEveryCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, users, client := serveUsers(t)
		users.grant("bob", red, cluster.RoleViewer)
		seen := make(chan *call, 1)
		server.observe(func(_ context.Context, c *call) { seen <- c })
		proxy := withHeader(client(""), "X-Forwarded-For", "198.51.100.1, 192.0.2.1")
		for _, test := range []struct {
			token, caller, scope string
			status               int
		}{
			{"nobody", "", "", http.StatusUnauthorized},
			{"bob", "bob", red, http.StatusForbidden},
			{"ann", "ann", red, http.StatusNotFound},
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
