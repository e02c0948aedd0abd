package proxy

//test:tier push

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/internal/require"
)

// world is a proxy whose resolver and dialer are mocks. No address is ever really dialled.
type world struct {
	*Proxy
	listener net.Listener

	mu       sync.Mutex
	answers  []string // one for each lookup, and then the last one again
	dialled  []string
	failures []error
}

func prefixes(texts ...string) (list []netip.Prefix) {
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

func newWorld(t *testing.T, text string, dial func() (net.Conn, error), answers ...string) *world {
	parsed, err := repoaddress.Parse(text, true)
	require.NoError(t, err)
	w := &world{answers: answers}
	w.Proxy = &Proxy{Address: parsed, Machines: []netip.Addr{netip.MustParseAddr("203.0.113.2"), netip.MustParseAddr("10.9.0.2")}}
	w.Failed = func(err error) { w.mu.Lock(); defer w.mu.Unlock(); w.failures = append(w.failures, err) }
	w.Network = outbound.Network{
		Blocked: prefixes("198.51.100.0/25", "10.9.1.0/24"),
		Allowed: prefixes("10.9.0.0/16", "100.64.0.0/10", "127.0.0.0/8"),
		Links: func() ([]netip.Prefix, error) {
			return prefixes("192.0.2.7/24", "10.9.2.1/24", "2001:db8:1::7/64"), nil
		},
		Lookup: func(context.Context, string) (found []netip.Addr, err error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			for text := range strings.FieldsSeq(w.answers[0]) {
				found = append(found, netip.MustParseAddr(text))
			}
			w.answers = w.answers[min(1, len(w.answers)-1):]
			return found, nil
		},
		Dial: func(_ context.Context, server netip.AddrPort) (net.Conn, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.dialled = append(w.dialled, server.String())
			return dial()
		},
	}
	return w
}

// start serves. Read the world's records after stop.
func (w *world) start(t *testing.T) (stop func()) {
	var err error
	w.listener, err = net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { w.Serve(w.listener) })
	return func() { w.listener.Close(); serving.Wait() }
}

func hello() (net.Conn, error) {
	near, far := net.Pipe()
	go func() { io.WriteString(far, "hello"); far.Close() }()
	return near, nil
}

// ask reports whether a request reaches the server. It returns when the proxy has hung up.
func (w *world) ask(t *testing.T, request string) bool {
	conn, err := net.Dial("tcp", w.listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: x\r\n\r\n", request)
	answer, _ := io.ReadAll(bufio.NewReader(conn))
	return strings.HasSuffix(string(answer), "hello")
}

func TestAddresses(t *testing.T) {
	open := []string{"203.0.113.9", "198.51.100.200", "2001:db8:2::1", "10.9.3.4", "::ffff:203.0.113.9"}
	closed := []string{
		"127.0.0.1", "0.0.0.0", "::1", "::", "169.254.1.1", "fe80::1", "fe80::1%eth0", "224.0.0.1", "255.255.255.255", "ff02::1",
		"10.0.0.1", "172.16.0.1", "192.168.1.1", "fd12::1", // private
		"::ffff:10.0.0.1", "::ffff:127.0.0.1", "::10.0.0.1", "64:ff9b::10.0.0.1", "2002:a00:1::", // other forms of IPv4
		"203.0.113.2", "10.9.0.2", // machines
		"192.0.2.99", "10.9.2.99", "2001:db8:1::99", // the machine's links
		"198.51.100.1", "10.9.1.1", // network.blocked
	}
	for _, ip := range append(closed, upstreamIP) {
		w := newWorld(t, "s3:https://s3.example.test/shop", hello, ip)
		w.Network.Upstream = upstream(false)
		if _, err := w.connect(t.Context(), "s3.example.test"); !errors.Is(err, ErrRefused) || len(w.dialled) > 0 {
			t.Errorf("%s through a proxy: dialled %v, got %v", ip, w.dialled, err)
		}
	}
	for _, ip := range slices.Concat(open, closed) {
		for _, trusted := range []bool{false, true} {
			w := newWorld(t, "s3:https://s3.example.test/shop", hello, ip)
			w.Trusted = trusted
			stop := w.start(t)
			got := w.ask(t, "CONNECT s3.example.test:443")
			stop()
			if want := trusted || slices.Contains(open, ip); got != want || want != (len(w.dialled) == 1) || !want && !errors.Is(errors.Join(w.failures...), ErrRefused) {
				t.Errorf("%s, trusted %t: connected %t, dialled %v, failures %v", ip, trusted, got, w.dialled, w.failures)
			}
		}
	}
}

func TestChangingAnswers(t *testing.T) {
	w := newWorld(t, "s3:https://s3.example.test:9000/shop", hello, "203.0.113.9", "10.0.0.1", "10.0.0.1 203.0.113.10 127.0.0.1")
	stop := w.start(t)
	var got []bool
	for range 3 {
		got = append(got, w.ask(t, "CONNECT s3.example.test:9000"))
	}
	stop()
	if !slices.Equal(got, []bool{true, false, true}) || !slices.Equal(w.dialled, []string{"203.0.113.9:9000", "203.0.113.10:9000"}) {
		t.Errorf("connected %v, dialled %v", got, w.dialled)
	}
}

func TestHosts(t *testing.T) {
	for repository, requests := range map[string]map[string]bool{
		"s3:https://s3.example.test/shop": {
			"CONNECT S3.example.test:443": true, "CONNECT shop.s3.example.test:443": true,
			"CONNECT s3.example.test:22": false, "CONNECT other.s3.example.test:443": false, "CONNECT 203.0.113.9:443": false,
			"CONNECT s3.amazonaws.com:443": false, "GET http://s3.example.test:443/": false,
		},
		"s3:https://s3.amazonaws.com/shop": {
			"CONNECT shop.s3.dualstack.eu-central-1.amazonaws.com:443": true, "CONNECT s3.us-gov-west-1.amazonaws.com:443": true,
			"CONNECT other.s3.amazonaws.com:443": false, "CONNECT ec2.eu-central-1.amazonaws.com:443": false, "CONNECT s3.amazonaws.com.example.test:443": false,
		},
	} {
		w := newWorld(t, repository, hello, "203.0.113.9")
		stop := w.start(t)
		for request, want := range requests {
			if got := w.ask(t, request); got != want {
				t.Errorf("%s: %s: connected %t", repository, request, got)
			}
		}
		stop()
	}
}

func TestRedirectLeadsNowhere(t *testing.T) {
	server := httptest.NewTLSServer(http.RedirectHandler("https://inner.example.com/", http.StatusTemporaryRedirect))
	defer server.Close()
	w := newWorld(t, "s3:https://example.com/shop", func() (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) }, "203.0.113.9")
	stop := w.start(t)
	client := server.Client()
	transport := client.Transport.(*http.Transport)
	transport.Proxy, transport.DialContext = http.ProxyURL(&url.URL{Scheme: "http", Host: w.listener.Addr().String()}), nil
	_, err := client.Get("https://example.com/shop/config")
	stop()
	if bytes, open := w.Traffic(); err == nil || len(w.dialled) != 1 || !errors.Is(errors.Join(w.failures...), ErrRefused) || bytes == 0 || open != 0 {
		t.Errorf("got %v, dialled %v, failures %v, %d bytes, %d connections", err, w.dialled, w.failures, bytes, open)
	}
}

func TestUnreachable(t *testing.T) {
	for answer, dials := range map[string]int{"": 0, "203.0.113.9 203.0.113.10 203.0.113.11 203.0.113.12 2001:db8:2::1": 4} {
		w := newWorld(t, "s3:https://s3.example.test/shop", func() (net.Conn, error) { return nil, syscall.ECONNREFUSED }, answer)
		stop := w.start(t)
		w.ask(t, "CONNECT s3.example.test:443")
		stop()
		if !errors.Is(errors.Join(w.failures...), ErrUnreachable) || len(w.dialled) != dials || dials > 0 && w.dialled[1] != "[2001:db8:2::1]:443" {
			t.Errorf("%q: dialled %v, failures %v", answer, w.dialled, w.failures)
		}
	}
}

const upstreamIP = "203.0.113.80"

func upstream(optional bool) outbound.Upstream {
	return outbound.Upstream{Optional: optional, For: func(*url.URL) (*url.URL, error) { return url.Parse("http://me:hunter2@" + upstreamIP + ":3128") }}
}

func TestUpstream(t *testing.T) {
	const ok, via = "HTTP/1.1 200 OK", upstreamIP + ":3128"
	for name, c := range map[string]struct {
		trusted, optional bool
		resolved, answer  string
		dialled, asked    string
		want              error
	}{
		"an operator's name":   {trusted: true, answer: ok, dialled: via, asked: "s3.example.test:443"},
		"a tenant's name":      {resolved: "10.0.0.1 2001:db8:2::1", answer: ok, dialled: via, asked: "[2001:db8:2::1]:443"},
		"an unchecked name":    {want: ErrUnreachable},
		"an allowed network":   {resolved: "10.9.3.4", dialled: "10.9.3.4:443"},
		"a wrong password":     {trusted: true, answer: "HTTP/1.1 407 hunter2", dialled: via, asked: "s3.example.test:443", want: ErrRefused},
		"not HTTP":             {trusted: true, answer: "hunter2", dialled: via, asked: "s3.example.test:443", want: ErrUnreachable},
		"a required proxy":     {resolved: "203.0.113.9", answer: "HTTP/1.1 403 No", dialled: via, asked: "203.0.113.9:443", want: ErrRefused},
		"an optional proxy":    {optional: true, resolved: "203.0.113.9", answer: "HTTP/1.1 403 No", dialled: via + " 203.0.113.9:443", asked: "203.0.113.9:443"},
		"optional, but closed": {optional: true, resolved: "10.0.0.1", want: ErrRefused},
	} {
		var asked string
		var serving sync.WaitGroup
		w := newWorld(t, "s3:https://s3.example.test/shop", func() (net.Conn, error) {
			near, far := net.Pipe()
			serving.Go(func() {
				defer far.Close()
				if r, err := http.ReadRequest(bufio.NewReader(far)); err == nil && r.Header.Get("Proxy-Authorization") == "Basic bWU6aHVudGVyMg==" {
					asked = r.RequestURI
					io.WriteString(far, c.answer+"\r\n\r\n")
				}
			})
			return near, nil
		}, c.resolved)
		w.Trusted, w.Network.Upstream = c.trusted, upstream(c.optional)
		conn, err := w.connect(t.Context(), "s3.example.test")
		if err == nil {
			conn.Close()
		}
		serving.Wait()
		if !errors.Is(err, c.want) || strings.Join(w.dialled, " ") != c.dialled || asked != c.asked || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%s: dialled %v, asked for %q, got %v", name, w.dialled, asked, err)
		}
	}
}

func TestMachineWithoutAProxyNamesTheKey(t *testing.T) {
	for _, resolved := range []string{"", "203.0.113.9"} {
		w := newWorld(t, "s3:https://s3.example.test/shop", func() (net.Conn, error) { return nil, syscall.ENETUNREACH }, resolved)
		w.Network.Upstream = outbound.Upstream{Optional: true, For: func(*url.URL) (*url.URL, error) { return nil, nil }}
		if _, err := w.connect(t.Context(), "s3.example.test"); !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "network.proxy") {
			t.Errorf("%q: %v", resolved, err)
		}
	}
}
