package egress

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/require"
)

// fixture is a proxy for which only near.test resolves, to two loopback addresses.
type fixture struct {
	*testing.T
	socket string
	log    Log
	proxy  *Proxy

	mu      sync.Mutex
	list    ccloudvm.Egress
	changed chan struct{}
}

func newFixture(t *testing.T, upstream *url.URL, list ...string) *fixture {
	f := &fixture{T: t, socket: t.TempDir() + "/s", log: Log{Path: t.TempDir() + "/log"}, list: list, changed: make(chan struct{})}
	f.proxy = &Proxy{
		Names:    &Names{Path: t.TempDir() + "/names"},
		Log:      &f.log,
		Upstream: func(*url.URL) (*url.URL, error) { return upstream, nil },
		List: func() (ccloudvm.Egress, <-chan struct{}) {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.list, f.changed
		},
		Lookup: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if host == "near.test" {
				return []netip.Addr{netip.MustParseAddr("127.0.0.9"), localhost}, nil
			}
			if host != "far.test" {
				t.Errorf("%s is not listed, but was looked up", host)
			}
			return nil, os.ErrNotExist
		},
	}
	l, err := Listen(f.socket)
	require.NoError(t, err)
	go serve(t.Context(), l, f.proxy)
	return f
}

func (f *fixture) edit(list ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.changed)
	f.list, f.changed = list, make(chan struct{})
}

// send opens a connection as QEMU does.
func (f *fixture) send(text string) *net.UnixConn {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(f, err)
	ours, theirs := os.NewFile(uintptr(fds[0]), ""), os.NewFile(uintptr(fds[1]), "")
	defer ours.Close()
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	require.NoError(f, err)
	f.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprint(conn, text)
	HandOver(theirs, f.socket)
	return conn.(*net.UnixConn)
}

func (f *fixture) request(line string) *net.UnixConn {
	return f.send(line + " HTTP/1.1\r\nHost: other.test\r\n\r\n")
}

// expect reads until want has arrived.
func (f *fixture) expect(conn net.Conn, want string) {
	f.Helper()
	var got strings.Builder
	for !strings.HasSuffix(got.String(), want) {
		if _, err := io.CopyN(&got, conn, 1); err != nil {
			f.Fatalf("got %q, %v; want %q", &got, err, want)
		}
	}
}

// echo starts a server that answers with the request, and echoes a tunnel once its input has ended.
func echo(t *testing.T) (port string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text := fmt.Sprint(r.Host, " ", r.URL, " ", r.Header["Proxy-Authorization"])
		if r.URL.Path == "/error" {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if r.Method != http.MethodConnect {
			fmt.Fprint(w, text)
			return
		}
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n"+text)
		input, _ := io.ReadAll(conn)
		conn.Write(input)
	}))
	t.Cleanup(server.Close)
	return server.URL[strings.LastIndex(server.URL, ":"):]
}

func TestDirect(t *testing.T) {
	port := echo(t)
	f := newFixture(t, nil, "near.test"+port, "far.test")
	f.expect(f.request("GET http://secret.test"+port), "403 Forbidden")
	f.expect(f.request("CONNECT 10.0.2.2"+port), "403 Forbidden")
	f.expect(f.request("CONNECT near.test"+port), "resolves to the local or private address 127.0.0.1"+port)
	f.expect(f.request("GET http://far.test"), "cannot resolve")
	f.expect(f.request("GET /"), "400 Bad Request")
	if got := f.log.Since(time.Time{}); len(got) != 4 || got[0] != "secret.test"+port+" is not on the egress allow-list" {
		t.Errorf("the log has %q", got)
	}

	f.edit("near.test"+port, "127.0.0.0/8"+port)
	f.expect(f.request("GET http://near.test"+port+"/a%2Fb?c;d"), "near.test"+port+" /a%2Fb?c;d []")
	tunnel := f.send("CONNECT near.test" + port + " HTTP/1.0\r\n\r\nGET /early HTTP/1.1\r\nHost: a\r\n\r\n")
	f.expect(tunnel, "/early []")
	f.edit("near.test" + port)
	if _, err := io.ReadAll(tunnel); err != nil {
		t.Errorf("a tunnel outlives its entry: %v", err)
	}
}

func TestUpstream(t *testing.T) {
	f := newFixture(t, &url.URL{Scheme: "http", User: url.UserPassword("me", "p@ss"), Host: "127.0.0.1" + echo(t)}, "far.test", "near.test")
	const login = " [Basic bWU6cEBzcw==]"
	f.expect(f.request("GET http://far.test/a"), "http://far.test/a"+login)
	f.expect(f.request("GET http://far.test/error"), "Content-Length: 0")
	f.expect(f.request("TRACE http://far.test/a"), "400 Bad Request")
	f.expect(f.request("CONNECT near.test:443"), "403 Forbidden")
	tunnel := f.request("CONNECT far.test:443")
	f.expect(tunnel, "far.test:443"+login)
	fmt.Fprint(tunnel, "last words")
	require.NoError(t, tunnel.CloseWrite())
	f.expect(tunnel, "last words")
}

func TestBounds(t *testing.T) {
	f := newFixture(t, nil, "none")
	last := f.send("")
	for range maxConnections - 1 {
		f.expect(f.request("GET /"), "400")
	}
	f.expect(f.send(""), "limit of 256 connections")
	require.NoError(t, last.CloseWrite())
	io.ReadAll(last)
	f.expect(f.request("GET /"), "400")

	for range 3 * maxLogSize / 512 {
		f.log.add(strings.Repeat("\x1b", 600))
	}
	if text := f.log.Text(); len(text) > 2*maxLogSize+2048 || strings.Contains(text, "\x1b") {
		t.Errorf("the log has %d bytes: %.50q", len(text), text)
	}
}
