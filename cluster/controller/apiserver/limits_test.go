package apiserver

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	red    = "33333333-3333-4333-8333-333333333333"
	yellow = "44444444-4444-4444-8444-444444444444"
)

// fetch makes a request and returns the status and the body; the status is 0 without an answer.
func fetch(t *testing.T, c *http.Client, method, path, body string) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "https://controller"+path, strings.NewReader(body))
	require.NoError(t, err)
	request.Header.Set("Content-Type", "application/json")
	answer, err := c.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	return answer.StatusCode, string(text)
}

func TestWatchesAreBoundedPerTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, client := serve(t, newTalkative(t), newMemory(), true)
		watch := func(c *http.Client, path string) (leave func()) {
			answer, leave := ask(t, c, path)
			t.Cleanup(leave)
			if answer.StatusCode != http.StatusOK {
				t.Fatalf("a watch is answered %s", answer.Status)
			}
			return leave
		}
		c := client(red)
		var leave func()
		for range MaxWatches {
			leave = watch(c, "/v1/watch")
		}
		status, text := fetch(t, client(red), http.MethodGet, "/v1/watch", "")
		if status != http.StatusForbidden || !strings.Contains(text, "over-quota") {
			t.Errorf("one more watch, with another certificate: %d %s", status, text)
		}
		if status, text := fetch(t, c, http.MethodGet, "/v1/workloads", ""); status != http.StatusOK {
			t.Errorf("another request of the tenant: %d %s", status, text)
		}
		watch(client(yellow), "/v1/watch")
		watch(client("admin"), "/v1/watch")
		leave()
		synctest.Wait()
		watch(c, "/v1/watch")
	})
}

func TestRequestsAreBoundedPerTenant(t *testing.T) {
	large := `{"name": "x"` + strings.Repeat(" ", LargeBody) + "}"
	requests := func(l *limits) *slots { return &l.requests }
	for name, test := range map[string]struct {
		slots              func(*limits) *slots
		method, path, body string
	}{
		"any":             {requests, http.MethodDelete, "/v1/volumes/v", ""},
		"without a scope": {requests, http.MethodGet, "/v1/tenants", ""},
		"reads":           {func(l *limits) *slots { return &l.reads }, http.MethodGet, "/v1/workloads", ""},
		"bulk":            {func(l *limits) *slots { return &l.bulk }, http.MethodPost, "/v1/dry-runs", "{}"},
		"large":           {func(l *limits) *slots { return &l.large }, http.MethodPost, "/v1/workloads", large},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, client := serve(t, newTalkative(t), newMemory(), true)
				expect := func(tenant string, refused bool) {
					t.Helper()
					status, text := fetch(t, client(tenant), test.method, test.path, test.body)
					if status == 0 || (status == http.StatusTooManyRequests) != refused {
						t.Errorf("answer = %d %s, want refused = %t", status, text, refused)
					}
				}
				slots := test.slots(server.limits)
				var release func()
				for range slots.size {
					release = slots.try(red)
				}
				expect(red, true)
				expect(yellow, false)
				release()
				expect(red, false)
				synctest.Wait()
				if len(slots.used) != 1 || int64(slots.used[red].users) != slots.size-1 {
					t.Errorf("finished requests are still counted: %v", slots.used)
				}
			})
		})
	}
}

func TestReadWaitsForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := serve(t, newTalkative(t), newMemory(), true)
		var release func()
		for range MaxReads {
			release = server.limits.reads.try(red)
		}
		answered := make(chan int)
		go func() {
			status, _ := fetch(t, client(red), http.MethodGet, "/v1/workloads", "")
			answered <- status
		}()
		synctest.Wait()
		release()
		if status := <-answered; status != http.StatusOK {
			t.Errorf("status = %d", status)
		}
	})
}

func TestConnectionsAreBounded(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, client := serve(t, newTalkative(t), newMemory(), http2)
				server.connections.size = 1
				connect := func(tenant string, want bool) *http.Client {
					t.Helper()
					c := client(tenant)
					if status, text := fetch(t, c, http.MethodGet, "/v1/workloads", ""); (status != 0) != want {
						t.Errorf("tenant %q: answer = %d %s, want an answer = %t", tenant, status, text, want)
					}
					return c
				}
				first := connect(red, true)
				connect(red, false)
				connect("", true)
				connect("", false)
				connect(yellow, true)
				connect("admin", true)
				connect("admin", true)
				first.CloseIdleConnections()
				synctest.Wait()
				connect(red, true)
			})
		})
	}
}

func TestProblemsOfABodyAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, client := serve(t, newTalkative(t), newMemory(), true)
		keys := func(n int) string {
			var pairs []string
			for i := range n {
				pairs = append(pairs, fmt.Sprintf(`"=%d": ""`, i))
			}
			return strings.Join(pairs, ",")
		}
		for name, more := range map[string]string{
			"unknown keys":  keys(5000),
			"bad variables": `"environment": {` + keys(200) + "}",
		} {
			body := `{"name": "x", "kind": "container", "image": "x", ` + more + "}"
			status, text := fetch(t, client(red), http.MethodPost, "/v1/workloads", body)
			listed := strings.Count(text, `"path"`)
			if status != http.StatusUnprocessableEntity || listed != cluster.MaxProblems || len(text) > 8<<10 {
				t.Errorf("%s: status %d with %d problems in %d bytes", name, status, listed, len(text))
			}
		}
	})
}
