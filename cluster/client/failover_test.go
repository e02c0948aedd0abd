package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// fleet makes servers with certificates of one CA, and a login for them.
type fleet struct {
	t     *testing.T
	web   tls.Certificate
	login Login
}

func newFleet(t *testing.T) *fleet {
	authority, err := certs.NewAuthority("fleet", 0)
	require.NoError(t, err)
	web, err := authority.Issue(certs.Web("127.0.0.1"))
	require.NoError(t, err)
	user, err := authority.Issue(certs.User("ann", api.Admin))
	require.NoError(t, err)
	text, err := user.PEM()
	require.NoError(t, err)
	login, err := ReadLogin("new", strings.NewReader(string(text)))
	require.NoError(t, err)
	login.CAs = append(login.CAs, authority.Certificate)
	return &fleet{t: t, web: *web.TLS(), login: login}
}

// peer is a server that counts its requests, other than probes.
type peer struct {
	*httptest.Server
	address  string
	requests atomic.Int32
	frozen   atomic.Bool // it drops what it writes
}

type freezingListener struct {
	net.Listener
	frozen *atomic.Bool
}

type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (l freezingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return freezingConn{conn, l.frozen}, err
}

func (c freezingConn) Write(data []byte) (int, error) {
	if c.frozen.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func (f *fleet) serve(handler http.HandlerFunc) *peer {
	p := &peer{}
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/caller") {
			p.requests.Add(1)
		}
		handler(w, r)
	}))
	p.address, p.Listener = p.Listener.Addr().String(), freezingListener{p.Listener, &p.frozen}
	p.EnableHTTP2, p.TLS = true, &tls.Config{Certificates: []tls.Certificate{f.web}, NextProtos: []string{"h2", "http/1.1"}}
	p.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.StartTLS()
	f.t.Cleanup(p.kill)
	return p
}

func (p *peer) kill() {
	p.CloseClientConnections()
	p.Close()
}

// dead is an address that closes each connection. A closed port might be given to another test.
func (f *fleet) dead() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(f.t, err)
	f.t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

func (f *fleet) frozen() string {
	p := f.serve(serving())
	p.frozen.Store(true)
	return p.address
}

func (f *fleet) client(addresses ...string) *Client {
	login := f.login
	login.Controller = strings.Join(addresses, ",")
	c, err := login.Client("the test")
	require.NoError(f.t, err)
	f.t.Cleanup(c.Close)
	bePatient(c)
	return c
}

// bePatient gives a client probes and pings that a starved machine can answer in time.
func bePatient(c *Client) {
	f := failoverOf(c)
	f.scout.timeout, f.several.HTTP2.PingTimeout = time.Minute, time.Minute
}

func failoverOf(c *Client) *failover { return c.http.Transport.(*failover) }

// stickTo keeps a client at its first address, which a starved machine might let lose the race.
func stickTo(c *Client) {
	f := failoverOf(c)
	for _, transport := range []*http.Transport{f.several, f.single} {
		dial := transport.DialTLSContext
		transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			return dial(context.WithValue(ctx, rivalsKey{}, nil), network, address)
		}
	}
}

// serving echoes the body of a request, and names controllers.
func serving(controllers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if len(controllers) > 0 {
			w.Header().Set(api.ControllersHeader, strings.Join(controllers, ", "))
		}
		body, _ := io.ReadAll(r.Body)
		if len(body) == 0 {
			body = []byte("{}")
		}
		w.Write(body)
	}
}

func refusing(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set(api.ElsewhereHeader, string(cluster.CauseNoQuorum))
	w.WriteHeader(http.StatusServiceUnavailable)
	fmt.Fprintf(w, `{"status": 503, "code": %q, "detail": "there is no quorum"}`, api.CodeOf(http.StatusServiceUnavailable))
}

func TestWhichRequestsAreRepeated(t *testing.T) {
	f := newFleet(t)
	requests := map[string]func(*Client) error{
		"read": func(c *Client) error {
			_, err := c.Tenants(t.Context())
			return err
		},
		"write": func(c *Client) error {
			tenant, err := c.CreateTenant(t.Context(), api.CreateTenant{Name: "red"})
			if err == nil && tenant.Name != "red" {
				t.Errorf("the body was lost: %+v", tenant)
			}
			return err
		},
		"upload": func(c *Client) error {
			image, err := c.UploadImage(t.Context(), "disk", 0, strings.NewReader(`{"name": "disk"}`))
			if err == nil && image.Name != "disk" {
				t.Errorf("the body was lost: %+v", image)
			}
			return err
		},
		"exec": func(c *Client) error {
			_, err := c.Exec(t.Context(), "web", Execution{Command: []string{"true"}})
			return err
		},
	}
	for _, test := range []struct {
		name, first, repeated string
	}{
		{"dead", f.dead(), "read write upload exec"},
		{"refusing", f.serve(refusing).address, "read write exec"},
		{"hanging up", f.serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }).address, "read"},
		{"failing", f.serve(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }).address, ""},
	} {
		for kind, request := range requests {
			second := f.serve(serving())
			c := f.client(test.first, second.address)
			stickTo(c)
			err := request(c)
			repeated := strings.Contains(test.repeated, kind)
			if got := second.requests.Load(); (got == 1) != repeated || got > 1 {
				t.Errorf("%s, %s: the second controller got %d requests; %v", test.name, kind, got, err)
			}
			if repeated && kind != "exec" && err != nil || !repeated && !errors.Is(err, cluster.ErrUnavailable) { // the second has no WebSockets
				t.Errorf("%s, %s: %v", test.name, kind, err)
			}
			if test.name == "hanging up" && kind == "write" && !strings.Contains(fmt.Sprint(err), "may have taken effect") {
				t.Errorf("an unknown outcome is not reported: %v", err)
			}
			if (repeated || test.name == "refusing") && c.Address() != second.address {
				t.Errorf("%s, %s: the next request would go to %s", test.name, kind, c.Address())
			}
		}
	}
}

func TestFrozenControllerLosesTheRace(t *testing.T) {
	f := newFleet(t)
	var path atomic.Value
	alive := f.serve(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			path.Store(r.Host + r.URL.RequestURI())
		}
	})
	c := f.client("https://"+f.frozen()+"/first", f.dead(), "https://"+alive.address+"/proxy/")
	require.NoError(t, c.ForTenant("blue").DeleteImage(t.Context(), "a/b"))
	if want := alive.address + "/proxy/v1/images/a%2Fb?tenant=blue"; path.Load() != want {
		t.Errorf("asked for %v, want %s", path.Load(), want)
	}
}

func TestPingsEndAFrozenConnection(t *testing.T) {
	f := newFleet(t)
	first, second := f.serve(serving()), f.serve(serving())
	c := f.client(first.address, second.address)
	stickTo(c)
	*failoverOf(c).several.HTTP2 = http.HTTP2Config{SendPingTimeout: 200 * time.Millisecond, PingTimeout: time.Second}
	_, err := c.Tenants(t.Context())
	require.NoError(t, err)
	failoverOf(c).several.HTTP2.PingTimeout = time.Minute // for the second connection
	first.frozen.Store(true)
	if _, err := c.Tenants(t.Context()); err != nil || c.Address() != second.address {
		t.Errorf("at %s: %v", c.Address(), err)
	}
}

func TestErrorsOfSeveralControllers(t *testing.T) {
	f := newFleet(t)
	addresses := []string{f.dead(), f.dead(), newFleet(t).serve(serving()).address}
	_, err := f.client(addresses...).Tenants(t.Context())
	for _, address := range addresses {
		if !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), address) {
			t.Errorf("%s is not named: %v", address, err)
		}
	}

	// Neither a silent controller nor a second refusal is waited for.
	others, silent := f.serve(refusing), f.frozen()
	c := f.client(f.serve(refusing).address, silent, others.address)
	stickTo(c)
	failoverOf(c).scout.timeout = 100 * time.Millisecond
	_, err = c.CreateTenant(t.Context(), api.CreateTenant{Name: "red"})
	if !errors.Is(err, cluster.ErrUnavailable) || !regexp.MustCompile(`^there is no quorum \(controller \S+; no answer from .*`+silent).MatchString(err.Error()) ||
		others.requests.Load() != 0 {
		t.Errorf("after %d more requests: %v", others.requests.Load(), err)
	}
}

func TestContextLearnsControllers(t *testing.T) {
	for _, variable := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(variable, t.TempDir())
	}
	f := newFleet(t)
	var named atomic.Value
	handler := func(w http.ResponseWriter, r *http.Request) { serving(named.Load().([]string)...)(w, r) }
	tunnel, second, third := f.serve(handler), f.serve(handler), f.dead()
	contexts, err := UserContexts()
	require.NoError(t, err)
	f.login.Controller = tunnel.address
	_, err = contexts.Save(t.Context(), "lab", f.login, false)
	require.NoError(t, err)
	file, original := contexts.File("lab"), "# my note\n"+string(f.login.Encode())
	require.NoError(t, os.WriteFile(file, []byte(original), 0o600))
	run := func(flag string, controllers ...string) (next []string) {
		t.Helper()
		named.Store(controllers)
		open := func(flag string) *Client {
			config, err := Lookup(Selection{Context: "lab", Controller: flag, Getenv: func(string) string { return "" }})
			require.NoError(t, err)
			c, err := New(config)
			require.NoError(t, err)
			t.Cleanup(c.Close)
			bePatient(c)
			stickTo(c)
			return c
		}
		_, err := open(flag).Tenants(t.Context())
		require.NoError(t, err)
		return open("").Addresses()
	}
	wants := func(step string, got []string, first string, others ...string) {
		t.Helper()
		if got[0] != first || !slices.Equal(slices.Sorted(slices.Values(got[1:])), slices.Sorted(slices.Values(others))) {
			t.Errorf("%s: the context has %v, want %s and %v", step, got, first, others)
		}
	}
	wants("a flag", run(second.address, second.address, third), tunnel.address)
	wants("a promotion", run("", second.address, third, "no address"), tunnel.address, second.address, third)
	wants("a lone controller", run(""), tunnel.address)
	if text, _ := os.ReadFile(file); string(text) != original {
		t.Errorf("other lines have changed:\n%s", text)
	}
	run("", second.address, third)
	tunnel.kill()
	wants("a failure and a demotion", run("", second.address), second.address, tunnel.address)

	elsewhere := filepath.Join(t.TempDir(), "lab.pem")
	require.NoError(t, os.Rename(file, elsewhere))
	if os.Symlink(elsewhere, file) == nil { // Windows may refuse
		wants("a link", run("", second.address, third), second.address, tunnel.address)
	}
}

// Each response breaks off one byte later than the one before.
func TestLogPositionPassesEachByteOnce(t *testing.T) {
	const a, b, c = "2026-03-01T08:00:01.000000000Z ", "2026-03-01T08:00:02.000000000Z ", "2026-03-01T08:00:03.000000000Z "
	const text = a + "one\n" + b + "\n" + b + "same time\n" + a + "clock set back\n" + c + "login: "
	for stamps, want := range map[bool]string{true: text, false: "one\n\nsame time\nclock set back\nlogin: "} {
		var out strings.Builder
		position := &logPosition{out: &out, stamps: stamps}
		for end := range len(text) + 1 {
			position.rewind()
			from := max(0, strings.Index(text, position.newest.Format("2006-01-02T15:04:05")))
			for piece := range slices.Chunk([]byte(text[from:end]), 1+end%50) {
				_, err := position.Write(piece)
				require.NoError(t, err)
			}
		}
		if out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	}
}

type writerFunc func([]byte)

func (f writerFunc) Write(data []byte) (int, error) { f(data); return len(data), nil }

func TestFollowedLogResumesElsewhere(t *testing.T) {
	const old, one, two = "2026-03-01T08:00:00.000000000Z ", "2026-03-01T08:00:01.000000000Z ", "2026-03-01T08:00:02.000000000Z "
	f := newFleet(t)
	logs := func(responses map[string]string, stays bool) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(stream.TimedHeader, "true")
			io.WriteString(w, responses[r.FormValue("tail")+" "+r.FormValue("since")])
			if http.NewResponseController(w).Flush(); stays && r.FormValue("follow") == "true" {
				<-r.Context().Done()
			}
		}
	}
	first := f.serve(logs(map[string]string{"1 ": old + "old\n", "-1 2026-03-01T08:00:00Z": old + "old\n" + one + "half"}, true))
	second := f.serve(logs(map[string]string{"-1 2026-03-01T08:00:01Z": one + "half and half\n" + two + "end\n"}, false))
	c := f.client(first.address, second.address)
	stickTo(c)
	var out strings.Builder
	kill := sync.OnceFunc(func() {
		first.frozen.Store(true) // so that its response does not end cleanly
		first.kill()
	})
	err := c.Logs(t.Context(), "web", Logs{Follow: true}, io.MultiWriter(&out, writerFunc(func([]byte) { kill() })))
	if err != nil || out.String() != "half and half\nend\n" {
		t.Errorf("%q, %v", out.String(), err)
	}
}
