package login

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/ingress"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/ingress/weblink"
)

func TestBehindTheIngress(t *testing.T) {
	const host, origin, password = "example.com", "https://example.com", "a few unrelated words"
	a, site := apiservertest.New(t), newSite(t)
	gate := must[*Sessions](t)(NewSessions(site, Config{Web: config.Web{URL: origin}, Client: a.Anonymous()}))
	socket := filepath.Join(t.TempDir(), "web.sock")
	behind := must[net.Listener](t)(weblink.Listen(t.Context(), socket, os.Geteuid()))
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", socket) }

	keys := httptest.NewTLSServer(nil) // for its certificate, which is that of example.com
	keys.Close()
	pair, proxy := keys.TLS.Certificates[0], ingress.New(ingress.Config{DialWeb: dial})
	proxy.Apply(routing.State{
		Settings: routing.Settings{Enabled: true, WebHost: host, WebCertificate: "web"},
		Certificates: map[string]routing.Certificate{"web": {
			Chain: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})),
			Key:   string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must[[]byte](t)(x509.MarshalPKCS8PrivateKey(pair.PrivateKey))})),
		}},
	})
	plain, secure := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0")), must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	var servers sync.WaitGroup
	servers.Go(func() { _ = Server{Handler: weblink.Handler(site.Handler(gate.Wrap))}.Serve(t.Context(), behind) })
	servers.Go(func() { _ = proxy.Serve(t.Context(), plain, secure); _ = proxy.Shutdown(t.Context()) })
	t.Cleanup(servers.Wait)

	if own, other := weblink.Check(t.Context(), dial, host), weblink.Check(t.Context(), dial, "other.test"); own != "" || !strings.Contains(other, "another web.url") {
		t.Errorf("the problem is %q for its own host, and %q for another", own, other)
	}
	for range MaxConnectionsEach { // the proxy is not one client
		defer must[net.Conn](t)(dial(t.Context())).Close()
	}

	transport := keys.Client().Transport.(*http.Transport).Clone()
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}).DialContext(ctx, "tcp", secure.Addr().String())
	}
	owner, b := a.Client(a.Tenant(apiservertest.Blue)), newBrowser(t, origin, transport)
	link := api.InvitationPath + must[api.User](t)(owner.CreateUser(t.Context(), api.CreateUser{Name: "ann"})).Invitation
	form := url.Values{"password": {password}, "again": {password}}
	b.post(link, form, "Sec-Fetch-Site", "same-site", "Origin", "https://shop.example.com").expect(http.StatusForbidden)
	accepted := b.post(link, form, "Origin", origin, "X-Forwarded-For", "192.0.2.1", "X-Real-Ip", "192.0.2.1").expect(http.StatusOK).at("/t/blue/")
	if cookie := accepted.Request.Response.Request.Response.Cookies()[0]; cookie.Name != "__Host-ciao-session" || !cookie.Secure {
		t.Errorf("cookie: %s", cookie)
	}
	if accepted.Header.Get("Strict-Transport-Security") == "" {
		t.Error("the page has no HSTS")
	}
	records := must[api.List[api.AuditRecord]](t)(a.Client(a.Operator()).Audit(t.Context(), client.AuditFilter{}))
	if text := fmt.Sprintf("%+v", records); !strings.Contains(text, "127.0.0.7") || strings.Contains(text, "192.0.2.1") {
		t.Errorf("the audit log does not name the real client: %s", text)
	}

	conn, _, err := websocket.Dial(t.Context(), origin+"/t/blue/instances", &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport, Jar: b.Jar},
		HTTPHeader: http.Header{"Origin": {origin}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	if _, message, err := conn.Read(t.Context()); err != nil || strings.HasPrefix(string(message), `["reload"`) {
		t.Errorf("the live page sends %q, %v", message, err)
	}
}
