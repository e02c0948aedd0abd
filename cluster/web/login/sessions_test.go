package login

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// daemon is the web daemon's server, over TLS.
type daemon struct {
	t         *testing.T
	url       string
	gate      *Sessions
	transport http.RoundTripper
	move      func() // replaces it with a new daemon of the same settings, as on another machine
}

func startDaemon(t *testing.T, configure func(origin string) Config) daemon {
	keys := httptest.NewTLSServer(nil) // for its certificate
	t.Cleanup(keys.Close)
	listener := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	d := daemon{t: t, url: "https://" + listener.Addr().String(), transport: keys.Client().Transport}
	settings, site := configure(d.url), newSite(t)
	settings.Web.URL = d.url
	d.gate = must[*Sessions](t)(NewSessions(site, settings))
	var current atomic.Pointer[http.Handler]
	current.Store(new(site.Handler(d.gate.Wrap)))
	d.move = func() {
		site := newSite(t)
		current.Store(new(site.Handler(must[*Sessions](t)(NewSessions(site, settings)).Wrap)))
	}
	server := Server{
		Handler:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*current.Load()).ServeHTTP(w, r) }),
		Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &keys.TLS.Certificates[0], nil },
	}
	ended := make(chan error)
	go func() { ended <- server.Serve(t.Context(), listener) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return d
}

func daemonOf(t *testing.T, c *client.Client) daemon {
	return startDaemon(t, func(string) Config { return Config{Client: c} })
}

func (d daemon) browser(token string) *browser {
	b := newBrowser(d.t, d.url, d.transport)
	if token != "" {
		b.Jar.SetCookies(must[*url.URL](d.t)(url.Parse(d.url)), []*http.Cookie{d.gate.cookie(sessionSuffix, token, cookieLife)})
	}
	return b
}

func TestInvitationAndPassword(t *testing.T) {
	const password = "a few unrelated words"
	a := apiservertest.New(t)
	d := daemonOf(t, a.Anonymous())
	ann := must[api.User](t)(a.Client(a.Tenant(apiservertest.Blue)).CreateUser(t.Context(), api.CreateUser{Name: "ann"}))
	link, b := api.InvitationPath+ann.Invitation, d.browser("")

	scanned := d.browser("").get(link).expect(http.StatusOK, "ann@blue")
	if policy := scanned.Header.Get("Referrer-Policy"); policy != "strict-origin" {
		t.Errorf("Referrer-Policy: %s", policy)
	}
	b.post(link, url.Values{"password": {password}, "again": {"other"}}).expect(http.StatusUnprocessableEntity, "differ", "ann@blue")
	b.post(link, url.Values{"password": {"short"}, "again": {"short"}}).expect(http.StatusUnprocessableEntity, "The password must have at least 15")
	accepted := b.post(link, url.Values{"password": {password}, "again": {password}}).expect(http.StatusOK).at("/t/blue/")
	cookie := accepted.Request.Response.Request.Response.Cookies()[0]
	if !strings.HasPrefix(cookie.Name, "__Host-") || !cookie.Secure || !cookie.HttpOnly || cookie.SameSite != http.SameSiteLaxMode {
		t.Errorf("cookie: %s", cookie)
	}
	b.get(link).expect(http.StatusNotFound, "has been used")

	b.post("/logout", nil).expect(http.StatusOK, "You have logged out")
	d.browser(cookie.Value).get("/").expect(http.StatusOK, "expired or was revoked")

	const wanted = "/t/blue/instances?search=a%26b"
	form := b.get(wanted).expect(http.StatusOK, `autocomplete="current-password"`).hidden()
	form.Set("name", "ann@blue")
	form.Set("password", "not her password")
	if refused := b.post("/login", form).expect(http.StatusUnauthorized, `value="ann@blue"`); strings.Contains(refused.text, "not her password") {
		t.Error("the page has the password")
	}
	form.Set("password", password)
	b.post("/login", form, "Sec-Fetch-Site", "cross-site").expect(http.StatusForbidden)
	b.post("/login", form).expect(http.StatusOK).at(wanted)
	b.post("/login", url.Values{"name": {strings.Repeat("x", maxLogInForm)}}).expect(http.StatusRequestEntityTooLarge)
}

func TestFormSurvivesItsSession(t *testing.T) {
	a := apiservertest.New(t)
	d := daemonOf(t, a.Anonymous())
	ended := d.browser("revoked")
	typed := url.Values{"back": {"/t/blue/events"}, "theme": {"dark"}, "text": {"\"><script>\nline 2", ""}}
	kept := ended.post("/preferences", typed).expect(http.StatusUnauthorized, "session has ended", `action="/preferences"`)
	if got := kept.hidden(); got.Encode() != typed.Encode() || strings.Contains(kept.text, "<script>") {
		t.Errorf("kept %v in\n%s", got, kept.text)
	}
	d.browser(a.Session("ann", cluster.RoleMember, apiservertest.Blue)).post("/preferences", kept.hidden()).expect(http.StatusOK).at("/t/blue/events")

	if page := ended.post("/preferences", url.Values{"current": {"secret"}, "password": {"secret"}}); strings.Contains(page.text, "secret") {
		t.Error("the page has a password")
	}
	ended.get("/t/blue/?live=", "Accept", "text/event-stream").expect(http.StatusOK, `["reload","logged-out"]`)
	ended.post("/preferences", nil, "Sec-Fetch-Mode", "cors").expect(http.StatusUnauthorized, "Reload the page")
}

func TestUploadsSurviveTheirSession(t *testing.T) {
	a := apiservertest.New(t)
	d := daemonOf(t, a.Anonymous())
	var body bytes.Buffer
	parts := multipart.NewWriter(&body)
	_ = parts.WriteField("sealable", "yes")
	_, _ = must[io.Writer](t)(parts.CreateFormFile("files", "logo.png")).Write([]byte("\x89PNG\x00"))
	_ = parts.WriteField("text", "secrets: [typed")
	_ = parts.WriteField("env", "TOKEN=hush")
	_ = parts.Close()
	response := must[*http.Response](t)(d.browser("revoked").Post(d.url+"/t/blue/new/project", parts.FormDataContentType(), &body))
	defer response.Body.Close()
	kept := shown{t, response, string(must[[]byte](t)(io.ReadAll(response.Body)))}
	kept.expect(http.StatusUnauthorized, "secrets: [typed", "the form again")
	again := d.browser(a.Session("ann", cluster.RoleMember, apiservertest.Blue)).post("/t/blue/new/project", kept.hidden())
	if again.expect(http.StatusUnprocessableEntity, "secrets: [typed", "logo.png", "5 bytes", "TOKEN="); strings.Contains(kept.text+again.text, "hush") {
		t.Error("a page has a value that may be a secret")
	}
}

func TestAbsentControllerLogsNobodyOut(t *testing.T) {
	gone := httptest.NewServer(nil)
	gone.Close()
	address := gone.Listener.Addr().String()
	d := daemonOf(t, must[*client.Client](t)(client.New(client.Config{Controller: address, Anonymous: true})))
	b := d.browser("token")
	b.get("/login").expect(http.StatusServiceUnavailable, awayTitle)
	b.post("/preferences", url.Values{"a": {"typed"}}).expect(http.StatusServiceUnavailable, "still logged in", `value="typed"`)
	page := b.post("/login", url.Values{"name": {"ann"}, "password": {"x"}}).expect(http.StatusServiceUnavailable, awayTitle, `value="ann"`)
	if strings.Contains(page.text, address) {
		t.Error("strangers learn the controller's address")
	}
	b.get(api.InvitationPath+"x").expect(http.StatusServiceUnavailable, "Try again")
	if cookies := page.Request.Cookies(); len(cookies) != 1 {
		t.Errorf("cookies: %v", cookies)
	}
	b.post("/logout", nil).expect(http.StatusOK, "could not end the session")
	b.get("/").at("/login")
}

func TestNoOpenRedirect(t *testing.T) {
	for _, next := range []string{
		"", "//a.example", "https://a.example", `/\a.example`, `/x/../\a.example`, `/x#/../\a.example`, "/\t/a.example", "a.example", "javascript:x", "/login", "/x/../login?a",
		"/" + strings.Repeat("x", maxNext),
	} {
		if got := destination(next); got != "/" {
			t.Errorf("%q leads to %q", next, got)
		}
	}
}

func TestProxies(t *testing.T) {
	gate := must[*Sessions](t)(NewSessions(newSite(t), Config{Web: config.Web{URL: "https://cloud.example:8893", Proxies: []string{"10.0.0.0/24"}}}))
	for _, test := range []struct {
		peer, host, forwardedHost, forwardedFor string
		addressed                               bool
		browser                                 string
	}{
		{"192.0.2.1", "Cloud.Example:8893", "", "198.51.100.9", true, "192.0.2.1"},
		{"192.0.2.1", "cloud.example", "", "", false, "192.0.2.1"},
		{"192.0.2.1", "other.example:8893", "cloud.example:8893", "", false, "192.0.2.1"},
		{"10.0.0.1", "cloud.example", "", "198.51.100.9, 192.0.2.1:5, 10.0.0.2", true, "192.0.2.1"},
		{"10.0.0.1", "10.0.0.5:8893", "cloud.example:8893", "198.51.100.9, unknown", true, "10.0.0.1"},
		{"10.0.0.1", "cloud.example:1", "", "", false, "10.0.0.1"},
	} {
		r := &http.Request{RemoteAddr: test.peer + ":1", Host: test.host, Header: http.Header{"X-Forwarded-Host": {test.forwardedHost}, "X-Forwarded-For": {test.forwardedFor}}}
		if gate.addressed(r) != test.addressed || gate.proxies.browser(r) != netip.MustParseAddr(test.browser) {
			t.Errorf("%+v: addressed %t, browser %s", test, gate.addressed(r), gate.proxies.browser(r))
		}
	}
}

func TestConnectionsOfOneAddressAreBounded(t *testing.T) {
	d := daemonOf(t, nil)
	var last net.Conn
	for range MaxConnectionsEach + 1 {
		last = must[net.Conn](t)(net.Dial("tcp", strings.TrimPrefix(d.url, "https://")))
		defer last.Close()
	}
	io.WriteString(last, "GET / HTTP/1.0\r\n\r\n") // an accepted connection would be told to use HTTPS
	if answer, _ := io.ReadAll(last); len(answer) > 0 {
		t.Errorf("one more connection is answered: %s", answer)
	}
}

func TestAnonymousRequestsAreBounded(t *testing.T) {
	d := daemonOf(t, nil)
	b, large := d.browser(""), url.Values{"text": {strings.Repeat("x", maxLogInForm)}}
	b.post("/preferences", large).expect(http.StatusUnauthorized)
	if err := d.gate.large.Acquire(t.Context(), maxLargeForms); err != nil {
		t.Fatal(err)
	}
	b.post("/preferences", large).expect(http.StatusTooManyRequests)
	b.post("/preferences", url.Values{"text": {"x"}}).expect(http.StatusUnauthorized)

	d = daemonOf(t, nil)
	for range maxAnonymousEach {
		d.gate.anonymous.Take(netip.MustParseAddr("127.0.0.1"))
	}
	d.browser("").get("/login").expect(http.StatusTooManyRequests)
}

func TestShutdownLetsAnUploadCleanUp(t *testing.T) {
	listener := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	conn := must[net.Conn](t)(net.Dial("tcp", listener.Addr().String()))
	defer conn.Close()
	io.WriteString(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n")
	ctx, interrupt := context.WithCancel(t.Context())
	var cleaned atomic.Bool
	err := Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		interrupt()
		io.Copy(io.Discard, r.Body)
		cleaned.Store(true)
	})}.Serve(ctx, listener)
	if err != nil || !cleaned.Load() {
		t.Errorf("Serve returned %v; the handler had finished: %t", err, cleaned.Load())
	}
}
