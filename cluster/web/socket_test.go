package web_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSocketsHaveTheRulesOfStreams(t *testing.T) {
	t.Parallel()
	owner := webtest.New(t).AsOwner(apiservertest.Blue)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// first returns a socket's first message, or "" if it closes without one.
	first := func(path string) (*websocket.Conn, string) {
		t.Helper()
		conn, _, err := websocket.Dial(ctx, owner.URL+path, nil)
		require.NoError(t, err)
		t.Cleanup(func() { conn.CloseNow() })
		_, message, _ := conn.Read(ctx)
		require.NoError(t, ctx.Err())
		return conn, string(message)
	}
	const page = "/t/blue/secrets"
	for path, want := range map[string]string{"/t/green/secrets": `["reload",null]`, "/static/live.js": ""} {
		if _, got := first(path); got != want && got != `["online",false]` { // the latter on a very busy machine
			t.Errorf("%s sends %q, want %q", path, got, want)
		}
	}
	_, response, err := websocket.Dial(ctx, owner.URL+page, &websocket.DialOptions{HTTPHeader: http.Header{"Origin": {"http://127.0.0.1:1"}}})
	if err == nil || response.StatusCode != http.StatusForbidden {
		t.Errorf("a page of another origin is not refused: %v", err)
	}
	for origin, want := range map[string]int{"https://cloud.example.com": http.StatusSwitchingProtocols, "http://cloud.example.com": http.StatusForbidden} {
		conn, response, err := websocket.Dial(ctx, owner.URL+"/static/live.js", &websocket.DialOptions{Host: "cloud.example.com", HTTPHeader: http.Header{"Origin": {origin}}})
		if response == nil || response.StatusCode != want {
			t.Errorf("a page of %s does not get status %d: %v", origin, want, err)
		}
		if err == nil {
			conn.CloseNow()
		}
	}
	var last *websocket.Conn
	for open := 0; open < 64; {
		conn, message := first(page)
		if message == "" {
			t.Fatalf("socket %d is refused", open+1)
		}
		for err = nil; err == nil && !strings.HasPrefix(message, `["pieces"`); {
			var data []byte
			_, data, err = conn.Read(ctx)
			message = string(data)
		}
		if err == nil {
			last, open = conn, open+1
		}
	}
	if _, message := first(page); message != "" && message != `["online",false]` {
		t.Errorf("a user's 65th page gets %.50s", message)
	}
	last.CloseNow()
	for message := ""; !strings.HasPrefix(message, `["pieces"`); {
		_, message = first(page)
	}
}

func TestRequiringASecondFactorReloadsOpenPages(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	member := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for required := false; ; { // a very busy machine may refuse a socket
		conn, _, err := websocket.Dial(ctx, member.URL+"/t/blue/secrets", nil)
		require.NoError(t, err)
		defer conn.CloseNow()
		for _, message, err := conn.Read(ctx); err == nil; _, message, err = conn.Read(ctx) {
			switch text := string(message); {
			case text == `["reload",null]` && required:
				member.Get("/t/blue/secrets").Expect(t, http.StatusOK, "An operator requires a second factor")
				return
			case strings.Contains(text, "no role"):
				t.Fatalf("the page gives the wrong reason: %s", text)
			case strings.HasPrefix(text, `["pieces"`) && !required:
				_, err := c.Client(c.Operator()).UpdateTenant(ctx, "blue", api.UpdateTenant{RequireSecondFactor: new(true)})
				require.NoError(t, err)
				required = true
			}
		}
	}
}
