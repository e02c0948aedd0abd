package send

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	// hostile is text that a tenant's program could put into a reason.
	hostile = "x\r\nBcc: eve@example.org\r\n\r\n.\r\n``` @everyone <!channel> <https://evil.example|ok> [ok](https://evil.example) \u202e é"
	token   = "T0KEN-of-the-hook"
	hookURL = "https://example.com/hooks/" + token
	public  = "203.0.113.9" // never dialled: see senderTo
)

func notification(entries int) cluster.Notification {
	n := cluster.Notification{ID: "id-1", Time: time.Unix(1e9, 0).UTC(), Cluster: "lab", Channel: "team", Errors: entries}
	for k := range entries {
		n.Appeared = append(n.Appeared, cluster.Notice{Kind: "service", Name: fmt.Sprint("web-", k), TenantName: "blue", Concern: &cluster.Concern{
			Severity: cluster.Error, Summary: hostile, Detail: hostile, Next: cluster.NextStep{Advice: "Read the log", Command: "ciao logs web"},
		}})
	}
	return n
}

// senderTo resolves every name to an address, and connects to the test's own server instead.
func senderTo(server net.Addr, resolved string) Sender {
	return Sender{outbound.Network{
		Links: func() ([]netip.Prefix, error) { return nil, nil },
		Lookup: func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr(resolved)}, nil
		},
		Dial: func(context.Context, netip.AddrPort) (net.Conn, error) { return net.Dial("tcp", server.String()) },
	}}
}

type received struct {
	*http.Request
	body string
}

// receiver is an HTTPS server for example.com.
type receiver struct {
	*httptest.Server
	requests chan received
}

func newReceiver(t *testing.T, answer http.HandlerFunc) receiver {
	r := receiver{requests: make(chan received, 10)}
	r.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		r.requests <- received{request, string(body)}
		if answer != nil {
			answer(w, request)
		}
	}))
	r.Config.ErrorLog = log.New(io.Discard, "", 0)
	r.StartTLS()
	t.Cleanup(r.Close)
	return r
}

func (r receiver) ca() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate().Raw}))
}

func (r receiver) target(kind cluster.ChannelType) Target {
	return Target{Channel: cluster.Channel{Type: kind}, Access: cluster.ChannelAccess{Address: hookURL, CA: r.ca(), SigningKey: NewSigningKey()}}
}

func (r receiver) deliver(t *testing.T, to Target, n cluster.Notification, decoded any) received {
	t.Helper()
	if result := senderTo(r.Listener.Addr(), public).Send(t.Context(), to, n); !result.Delivered {
		t.Fatalf("%s: %+v", to.Type, result)
	}
	got := <-r.requests
	if decoded != nil {
		require.NoError(t, json.Unmarshal([]byte(got.body), decoded))
	}
	return got
}

func TestSignatureIsThatOfStandardWebhooks(t *testing.T) {
	// The example of the specification's libraries.
	got := sign(keyPrefix+"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	if got != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Errorf("the signature is %s", got)
	}
}

func TestFormatsKeepTextInertAndWithinLimits(t *testing.T) {
	r, n := newReceiver(t, nil), notification(100)
	inert := func(service, text string, limit int, markup ...string) {
		t.Helper()
		for _, bad := range append(markup, "://", "\r", "\u202e", "\nBcc") {
			if strings.Contains(text, bad) {
				t.Errorf("%s gets %q in:\n%s", service, bad, text)
			}
		}
		if len(text) > limit || !utf8.ValidString(text) || !strings.Contains(text, "more changes") ||
			!strings.Contains(text, "ERROR: service web-0 of tenant blue") || !strings.Contains(text, "ciao --admin --tenant blue logs web") {
			t.Errorf("%s gets %d bytes:\n%s", service, len(text), text)
		}
	}

	var slack struct {
		Text   string
		Blocks []struct{ Text struct{ Type, Text string } }
	}
	r.deliver(t, r.target(cluster.ChannelSlack), n, &slack)
	inert("Slack", slack.Blocks[1].Text.Text, 3000, "<")
	if strings.Contains(slack.Text, "<") || slack.Blocks[0].Text.Type != "plain_text" || slack.Blocks[1].Text.Type != "plain_text" {
		t.Errorf("Slack gets %+v", slack)
	}

	var discord struct{ Content string }
	got := r.deliver(t, r.target(cluster.ChannelDiscord), n, &discord)
	inert("Discord", discord.Content[3:len(discord.Content)-3], 2000-6, "`")
	if !strings.Contains(got.body, `"allowed_mentions":{"parse":[]}`) || got.URL.RawQuery != "wait=true" {
		t.Errorf("Discord gets %s: %s", got.URL, got.body)
	}

	ntfy := r.target(cluster.ChannelNtfy)
	ntfy.Access.Password = "tk_access"
	got = r.deliver(t, ntfy, n, nil)
	inert("ntfy", got.body, 4096)
	if _, password, _ := got.BasicAuth(); password != "tk_access" || got.Header.Get("Priority") != "high" || got.Header.Get("Bcc") != "" {
		t.Errorf("ntfy gets %v", got.Header)
	}

	var hook struct {
		Type string
		Data cluster.Notification
	}
	to := r.target(cluster.ChannelWebhook)
	got = r.deliver(t, to, n, &hook)
	signature := sign(to.Access.SigningKey, "id-1", got.Header.Get("Webhook-Timestamp"), []byte(got.body))
	if got.Header.Get("Webhook-Signature") != signature || got.Header.Get("Webhook-Id") != "id-1" || hook.Type != "status.changed" || hook.Data.Appeared[99].Detail != hostile {
		t.Errorf("a webhook gets %v: %.500s", got.Header, got.body)
	}

	if got = r.deliver(t, r.target(cluster.ChannelHeartbeat), n, nil); got.Method != http.MethodGet || got.body != "" || got.URL.Path != "/hooks/"+token {
		t.Errorf("a heartbeat is %s %s: %s", got.Method, got.URL, got.body)
	}
}

func TestFailuresAreExplainedWithoutTheAddress(t *testing.T) {
	for name, c := range map[string]struct {
		answer   http.HandlerFunc
		resolved string
		change   func(*Target)
		want     string
		requests int
	}{
		"an echo": {requests: 1, want: "404 Not Found Cannot POST [hidden] at [hidden] as Basic [hidden]", answer: func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, "Cannot POST "+r.URL.Path+"\nat "+r.Host+" as "+r.Header.Get("Authorization"), http.StatusNotFound)
		}},
		"a redirect":       {requests: 1, want: "redirects are not followed", answer: http.RedirectHandler("/hooks/other", http.StatusTemporaryRedirect).ServeHTTP},
		"a dropped call":   {requests: 1, want: "closed the connection", answer: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
		"an unknown CA":    {want: "not trusted", change: func(to *Target) { to.Access.CA = "" }},
		"another host":     {want: "for another host", change: func(to *Target) { to.Access.Address = "https://example.org/" + token }},
		"loopback by name": {want: "closed to tenants", resolved: "127.0.0.1"},
		"a private host":   {want: "private network", resolved: "10.1.2.3"},
		"a node":           {want: "closed to tenants", change: func(to *Target) { to.Machines = []netip.Addr{netip.MustParseAddr(public)} }},
	} {
		r := newReceiver(t, c.answer)
		to, resolved := r.target(cluster.ChannelSlack), public
		if to.Access.Password = "hunter2"; c.change != nil {
			c.change(&to)
		}
		if c.resolved != "" {
			resolved = c.resolved
		}
		result := senderTo(r.Listener.Addr(), resolved).Send(t.Context(), to, notification(1))
		text := result.Outcome + " " + result.Answer
		if result.Delivered || !strings.Contains(text, c.want) || len(r.requests) != c.requests {
			t.Errorf("%s: %d requests, and %+v", name, len(r.requests), result)
		}
		for _, secret := range []string{token, "example.", "hunter2", resolved} {
			if strings.Contains(text, secret) {
				t.Errorf("%s: the result has %s: %s", name, secret, text)
			}
		}
	}
}

func TestSilentReceiverTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		sender := Sender{outbound.Network{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) { return near, nil }}}
		to := Target{Channel: cluster.Channel{Type: cluster.ChannelSlack, Trusted: true}, Access: cluster.ChannelAccess{Address: "http://127.0.0.1/"}}
		began := time.Now()
		if result := sender.Send(t.Context(), to, notification(1)); !strings.Contains(result.Outcome, "did not answer") || time.Since(began) != Timeout {
			t.Errorf("after %s: %+v", time.Since(began), result)
		}
	})
}

func TestValidate(t *testing.T) {
	hook, trusted := cluster.Channel{Type: cluster.ChannelWebhook}, cluster.Channel{Type: cluster.ChannelWebhook, Trusted: true}
	mail := func(from string, to ...string) cluster.Channel {
		return cluster.Channel{Type: cluster.ChannelMail, Trusted: true, From: from, To: to}
	}
	good := mail("ciao@example.com", "ann@example.com")
	for _, c := range []struct {
		channel cluster.Channel
		address string
		want    error
	}{
		{hook, "https://me:hunter2@example.com:8443/a?b=c", nil},
		{hook, "hunter2", cluster.ErrInvalid},
		{hook, "https://example.com/hunter2\r\nHost: x", cluster.ErrInvalid},
		{hook, "https://example.com:0/hunter2", cluster.ErrInvalid},
		{hook, "https://example.com/hunter2" + strings.Repeat("a", maxAddress), cluster.ErrInvalid},
		{hook, "smtp://hunter2", cluster.ErrInvalid},
		{hook, "http://example.com/hunter2", cluster.ErrPermission},
		{hook, "https://LOCALHOST/hunter2", cluster.ErrPermission},
		{hook, "https://[::ffff:127.0.0.1]/hunter2", cluster.ErrPermission},
		{trusted, "http://example.com/a", nil},
		{trusted, "http://me:hunter2@127.0.0.1/a", nil},
		{trusted, "http://me:hunter2@example.com/a", cluster.ErrInvalid},
		{cluster.Channel{Type: "hunter2"}, hookURL, cluster.ErrInvalid},
		{cluster.Channel{Type: cluster.ChannelNtfy}, "https://hunter2/", cluster.ErrInvalid},
		{good, "smtp+plain://example.com", nil},
		{good, "smtp+plain://me:hunter2@example.com", cluster.ErrInvalid},
		{good, "smtp://hunter2@example.com", cluster.ErrInvalid},
		{mail("ciao@example.com"), "smtp://example.com", cluster.ErrInvalid},
		{mail("ciao@example.com", "ann@example.com\r\nBcc: eve@example.org"), "smtp://example.com", cluster.ErrInvalid},
		{mail("Ann <ciao@example.com>", "ann@example.com"), "smtp://example.com", cluster.ErrInvalid},
	} {
		if err := Validate(c.channel, cluster.ChannelAccess{Address: c.address}); !errors.Is(err, c.want) || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%+v at %.60q: %v, want %v", c.channel, c.address, err, c.want)
		}
	}
}
