package egress

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// direct connects as a program without proxy settings does. It returns nil if that is refused.
func direct(t *testing.T, p *Proxy, to string) net.Conn {
	t.Helper()
	host, port, _ := net.SplitHostPort(to)
	if ip, known := p.Resolve(host); known {
		host = ip.String()
	}
	accepted := make(chan net.Conn)
	go func() {
		defer close(accepted)
		p.Connect(t.Context(), netip.MustParseAddrPort(host+":"+port), func() (net.Conn, error) {
			ours, theirs := net.Pipe()
			ours.SetDeadline(time.Now().Add(time.Minute))
			accepted <- ours
			return theirs, nil
		})
	}()
	return <-accepted
}

func TestResolveKnowsOnlyListedNames(t *testing.T) {
	f := newFixture(t, nil, "a.test:22", "*.b.test", "@npm", "10.0.0.0/8") // it fails any lookup on the host
	for name, want := range map[string]bool{
		"a.test": true, "x.y.b.test": true, "registry.npmjs.org": true,
		"b.test": false, "x.a.test": false, "*.b.test": false, `x\.y.b.test`: false, "10.0.0.1": false, "": false,
	} {
		if ip, known := f.proxy.Resolve(name); known != want || known != synthetic.Contains(ip) {
			t.Errorf("%q is %v", name, ip)
		}
	}
}

func TestConnectionsPassTheChecksOfCONNECT(t *testing.T) {
	port := echo(t)
	f := newFixture(t, nil, "near.test"+port, "far.test")
	f.proxy.Remedy = func(entry string) string { return "add " + entry }
	for to, want := range map[string]string{
		"near.test" + port: "resolves to the local or private address 127.0.0.1" + port,
		"near.test:1":      "near.test:1 is not on the egress allow-list; add near.test:1",
		"10.0.2.2" + port:  "is not on the egress allow-list; add localhost" + port,
		"far.test:443":     "far.test:443 is allowed, but unreachable",
	} {
		if direct(t, f.proxy, to) != nil || !strings.Contains(f.log.Text(), want) {
			t.Errorf("%s must be refused with %q; the log has:\n%s", to, want, f.log.Text())
		}
	}

	f.edit("near.test"+port, "localhost"+port)
	var open []net.Conn
	for _, to := range []string{"near.test" + port, "10.0.2.2" + port} {
		open = append(open, direct(t, f.proxy, to))
		if got := ask(open[len(open)-1], "GET /a", "site", "A: b"); got != "200 site /a []" {
			t.Errorf("%s answers %q", to, got)
		}
	}
	if got := ask(direct(t, f.proxy, Address.String()), "GET http://near.test"+port+"/b", "site", "A: b"); !strings.HasSuffix(got, " /b []") {
		t.Errorf("the proxy's address answers %q", got)
	}
	f.edit("none")
	for _, conn := range open {
		if _, err := io.ReadAll(conn); err != nil {
			t.Errorf("a connection outlives its entry: %v", err)
		}
	}
}

func TestConnectionsUseTheUpstreamProxy(t *testing.T) {
	f := newFixture(t, &url.URL{Scheme: "http", User: url.UserPassword("me", "p@ss"), Host: "127.0.0.1" + echo(t)}, "far.test", "far.test:22")
	const login = " [Basic bWU6cEBzcw==]"
	f.expect(direct(t, f.proxy, "far.test:22"), "far.test:22"+login)
	plain := direct(t, f.proxy, "far.test:80")
	for _, line := range []string{"GET /a", "GET http://other.test/a"} {
		if got := ask(plain, line, "other.test", "A: b"); got != "200 far.test http://far.test/a"+login {
			t.Errorf("%s: the user's proxy got %q", line, got)
		}
	}
	if got := ask(plain, "TRACE /", "far.test", "A: b"); !strings.HasPrefix(got, "400") {
		t.Errorf("TRACE: %q", got)
	}
}

func TestConnectionsGetSecrets(t *testing.T) {
	k := newKeyed(t, showCredentials, func(p *Proxy) { p.Names = &Names{Path: t.TempDir() + "/names"} })
	other := strings.Replace(k.host, "example.com", "10.0.2.2", 1)
	for to, want := range map[string]string{k.host: "200 real.", other: "200 fake."} {
		conn := tls.Client(direct(t, k.Proxy, to), &tls.Config{ServerName: "example.com", RootCAs: k.guest})
		if got := ask(conn, "GET /", k.host, "X-Api-Key: fake"); got != want {
			t.Errorf("%s answers %q, want %q", to, got, want)
		}
	}
}

func TestRefusalsDoNotFloodTheLog(t *testing.T) {
	f := newFixture(t, nil, "none")
	for _, name := range strings.Fields(`box box.local 2.debian.pool.ntp.org ntp.ubuntu.com 1.ntp.ubuntu.com example.invalid does-not-exist.example.com
		a\007.test a.test a.test a.test.corp.test`) {
		f.proxy.Unresolved(name)
	}
	f.proxy.Rejected(netip.MustParseAddrPort("192.0.2.1:123"), "no")
	direct(t, f.proxy, "10.0.2.2:5355")
	f.proxy.Rejected(netip.MustParseAddrPort("192.0.2.1:0"), "no")
	want := []string{"a.test is not on the egress allow-list", "192.0.2.1 was not reached: no"}
	if got := f.log.Since(time.Time{}); !slices.Equal(got, want) {
		t.Errorf("the log has %q", got)
	}
	began := time.Now()
	for i := range 10 * maxRepeats {
		f.proxy.Unresolved(fmt.Sprintf("n%d.test", i))
	}
	if lines := strings.Count(f.log.Text(), "\n"); lines > maxRepeats*int(2+time.Since(began)/repeatPause) {
		t.Errorf("the log has %d lines", lines)
	}
}

func TestNames(t *testing.T) {
	first := &Names{Path: t.TempDir() + "/names"}
	require.NoError(t, os.WriteFile(first.Path, fmt.Appendf(nil, "10.0.2.2 a.test\nnonsense\n%s squatter.test\n", derive("kept.test", 0)), 0o600))
	kept := first.address("kept.test")
	if _, known := first.name(hostAlias); known || kept == derive("kept.test", 0) {
		t.Errorf("the table has %v", first.names)
	}
	for i := range 3 * maxNames {
		name := fmt.Sprintf("n%d.test", i)
		if got, _ := first.name(first.address(name)); got != name || first.address("kept.test") != kept {
			t.Fatalf("%s leads to %q", name, got)
		}
	}
	next := &Names{Path: first.Path}
	next.load()
	text, err := os.ReadFile(first.Path)
	if err != nil || strings.Count(string(text), "\n") > maxNames || fmt.Sprint(next.names) != fmt.Sprint(first.names) {
		t.Errorf("the next supervisor has %d of %d names, from %d bytes: %v", len(next.names), len(first.names), len(text), err)
	}
	if name, _ := next.name(kept); name != "kept.test" {
		t.Errorf("the address of a name in use leads to %q", name)
	}
}
