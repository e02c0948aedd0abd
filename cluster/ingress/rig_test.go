package ingress

//test:race push

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/require"
)

// long is a timeout that only a failing test reaches.
const long = time.Minute

// rig is a proxy on loopback. Its subnets are a map from addresses to servers on loopback.
type rig struct {
	*Proxy
	t             testing.TB
	state         routing.State
	plain, secure string
	stopServing   func()

	servers     sync.Map // from "SUBNET ADDRESS:PORT" to the server's real address
	unreachable sync.Map // addresses that answer no probe
	addresses   atomic.Int32
	dials       atomic.Int32
}

// newRig starts a proxy whose timeouts never expire, unless change shortens them.
func newRig(t testing.TB, change ...func(*limits)) *rig {
	l := defaultLimits(1)
	l.header, l.wait, l.dial, l.backendIdle, l.pause, l.linger = long, long, long, long, 5*time.Millisecond, 100*time.Millisecond
	for _, f := range change {
		f(&l)
	}
	r := &rig{t: t, state: routing.State{
		Sites:        map[string]routing.Site{},
		Certificates: map[string]routing.Certificate{"wildcard": newKeyPair(t, "*.example.org")},
	}}
	r.Proxy = newProxy(Config{
		Dial: func(ctx context.Context, subnet string, to netip.AddrPort) (net.Conn, error) {
			return r.dialServer(ctx, subnet+" "+to.String())
		},
		DialWeb: func(ctx context.Context) (net.Conn, error) { return r.dialServer(ctx, "web") },
		Probe: func(_ context.Context, _ string, address netip.Addr) bool {
			_, silent := r.unreachable.Load(address)
			return !silent
		},
	}, l)
	plain, secure := listen(t), listen(t)
	r.plain, r.secure = plain.Addr().String(), secure.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- r.Serve(ctx, plain, secure) }()
	r.stopServing = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-served)
	})
	t.Cleanup(func() {
		r.stopServing()
		_ = r.Shutdown(ctx) // closes all connections at once
		require.Eventually(t, "all slots are free", func() bool { return r.Counters().OpenRequests == 0 })
	})
	return r
}

func (r *rig) dialServer(ctx context.Context, key string) (net.Conn, error) {
	r.dials.Add(1)
	address, listens := r.servers.Load(key)
	if !listens {
		return nil, fmt.Errorf("dial %s: %w", key, syscall.ECONNREFUSED)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address.(string))
}

func listen(t testing.TB) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func newKeyPair(t testing.TB, name string) routing.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	return routing.Certificate{
		Chain: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf})),
		Key:   string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})),
	}
}

// absent returns a backend on which nothing listens.
func (r *rig) absent(name string) routing.Backend {
	n := r.addresses.Add(1)
	return routing.Backend{Instance: "id-" + name, Name: name, Address: netip.AddrFrom4([4]byte{172, 16, byte(n >> 8), byte(n)})}
}

// attach makes port 80 of a backend lead to a real address.
func (r *rig) attach(subnet string, b routing.Backend, address string) routing.Backend {
	r.servers.Store(subnet+" "+b.Address.String()+":80", address)
	return b
}

// server serves HTTP/1.1 and h2c.
func (r *rig) server(handler http.HandlerFunc, change ...func(*http.Server)) string {
	l := listen(r.t)
	s := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	for _, f := range change {
		f(s)
	}
	go s.Serve(l)
	r.t.Cleanup(func() { s.Close() })
	return l.Addr().String()
}

// instance starts a server in the subnet blue.
func (r *rig) instance(name string, handler http.HandlerFunc, change ...func(*http.Server)) routing.Backend {
	return r.attach("blue", r.absent(name), r.server(handler, change...))
}

// site sets the routes and backends of a subnet, whose tenant has the same name, and applies the
// state.
func (r *rig) site(subnet string, most cluster.Limit, backends map[string][]routing.Backend, routes ...routing.Route) {
	for n := range routes {
		routes[n].Port = 80
		routes[n].Host = cmp.Or(routes[n].Host, subnet+".example.org")
		routes[n].Service = cmp.Or(routes[n].Service, subnet)
		routes[n].Certificate = cmp.Or(routes[n].Certificate, "wildcard")
	}
	r.state.Sites = maps.Clone(r.state.Sites)
	r.state.Sites[subnet] = routing.Site{Tenant: subnet, MaxRequests: most, Routes: routes, Backends: backends}
	r.apply()
}

// blue serves one route, by default all of blue.example.org.
func (r *rig) blue(route routing.Route, backends ...routing.Backend) {
	r.site("blue", cluster.Unlimited, map[string][]routing.Backend{"blue": backends}, route)
}

func (r *rig) apply() {
	r.state.Version++
	r.Apply(r.state)
}

// dial connects to the proxy from an address of loopback.
func (r *rig) dial(ctx context.Context, from string, secure bool) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	if secure {
		return dialer.DialContext(ctx, "tcp", r.secure)
	}
	return dialer.DialContext(ctx, "tcp", r.plain)
}

// client speaks one major version of HTTP, and follows no redirect.
func (r *rig) client(version int) *http.Client {
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return r.dial(ctx, "127.0.0.1", strings.HasSuffix(address, ":443"))
		},
		TLSClientConfig:       &tls.Config{InsecureSkipVerify: true},
		Protocols:             new(http.Protocols),
		ExpectContinueTimeout: long,
		HTTP2:                 &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}
	transport.Protocols.SetHTTP1(version == 1)
	transport.Protocols.SetHTTP2(version == 2)
	r.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// versions runs a test with clients of HTTP/1.1 and HTTP/2.
func versions(t *testing.T, test func(t *testing.T, version int)) {
	t.Parallel()
	for _, version := range []int{1, 2} {
		t.Run(fmt.Sprint("HTTP", version), func(t *testing.T) { test(t, version) })
	}
}

// result is a response, or in body the error of a request that got none.
type result struct {
	status int
	body   string
	header http.Header
}

func read(response *http.Response, err error) result {
	if err != nil {
		return result{body: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return result{body: err.Error()}
	}
	return result{response.StatusCode, string(body), response.Header}
}

// expect checks the status, and the body unless that is empty.
func (got result) expect(t testing.TB, status int, body string) {
	t.Helper()
	if got.status != status || body != "" && got.body != body {
		t.Errorf("got %d %.200q, want %d %.200q", got.status, got.body, status, body)
	}
}

const blueURL = "https://blue.example.org/"

func inBackground(request func() (*http.Response, error)) <-chan result {
	done := make(chan result, 1)
	go func() { done <- read(request()) }()
	return done
}

func get(c *http.Client, url string) <-chan result {
	return inBackground(func() (*http.Response, error) { return c.Get(url) })
}

func post(c *http.Client, url string, body io.Reader) <-chan result {
	return inBackground(func() (*http.Response, error) { return c.Post(url, "text/plain", body) })
}

// connect opens a connection for HTTP/1.1: to port 80 if sni is empty.
func (r *rig) connect(from, sni string) net.Conn {
	conn, err := r.dial(r.t.Context(), from, sni != "")
	require.NoError(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	require.NoError(r.t, conn.SetDeadline(time.Now().Add(long)))
	if sni != "" {
		return tls.Client(conn, &tls.Config{ServerName: sni, InsecureSkipVerify: true})
	}
	return conn
}

// ask sends a request exactly as it is written.
func ask(conn net.Conn, line, host string, headers ...string) result {
	if _, err := io.WriteString(conn, strings.Join(append([]string{line + " HTTP/1.1", "Host: " + host}, headers...), "\r\n")+"\r\n\r\n"); err != nil {
		return read(nil, err)
	}
	return read(http.ReadResponse(bufio.NewReader(conn), nil))
}

// expectClosed reads until the proxy closes the connection.
func expectClosed(t testing.TB, conn net.Conn) string {
	t.Helper()
	rest, err := io.ReadAll(conn)
	if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
		t.Error("the connection stayed open")
	}
	return string(rest)
}

func (r *rig) awaitOpen(requests int) {
	r.t.Helper()
	require.Eventually(r.t, fmt.Sprint(requests, " requests are open"), func() bool { return r.Counters().OpenRequests == requests })
}

// lastRecord returns the newest record of the service blue, once no request is open.
func (r *rig) lastRecord() cluster.RequestRecord {
	r.awaitOpen(0)
	return r.Requests("blue", 1)[0]
}

// says answers with a text and the request's body.
func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "websocket" {
			echoMessages(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		io.WriteString(w, text+string(body))
	}
}

// holds announces each request, and answers when released is closed.
func holds(arrived chan<- struct{}, released <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			io.Copy(io.Discard, r.Body)
			arrived <- struct{}{}
			select {
			case <-released:
			case <-r.Context().Done():
			}
		}
		says("held")(w, r)
	}
}

// seen is a request as an instance got it.
type seen struct {
	URI, Host string
	Header    http.Header
}

func mirror(w http.ResponseWriter, r *http.Request) {
	json.NewEncoder(w).Encode(seen{r.RequestURI, r.Host, r.Header})
}

func (got result) seen(t testing.TB) (s seen) {
	t.Helper()
	if err := json.Unmarshal([]byte(got.body), &s); err != nil {
		t.Errorf("got %d %q, want the instance's response", got.status, got.body)
	}
	return s
}

func echoMessages(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer conn.CloseNow()
	for {
		kind, message, err := conn.Read(context.Background())
		if err != nil || conn.Write(context.Background(), kind, message) != nil {
			return
		}
	}
}

func (r *rig) webSocket(url string) *websocket.Conn {
	conn, _, err := websocket.Dial(r.t.Context(), url, &websocket.DialOptions{HTTPClient: r.client(1)})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { conn.CloseNow() })
	return conn
}

func expectEcho(t testing.TB, conn *websocket.Conn) {
	t.Helper()
	require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte("hello")))
	if _, message, err := conn.Read(t.Context()); err != nil || string(message) != "hello" {
		t.Fatalf("the WebSocket returned %q, %v", message, err)
	}
}

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}
