package host_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/host"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/ingress/weblink"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// served is a node with the subnet red, and a route to one instance.
func served(t *testing.T, isolated bool) (*node, *leader, *instance) {
	n := newLAN(t).node(isolated)
	n.subnet("red")
	i, l := n.instance("red", 2), n.leader()
	l.works(enabled(site("red", 9, i)))
	return n, l, i
}

func TestSubnetsWithEqualAndCrossedAddresses(t *testing.T) {
	n := newLAN(t).node(false)
	state, instances := enabled(), map[string]*instance{}
	for subnet, numbers := range map[string]struct{ link, instance byte }{"red": {2, 3}, "green": {2, 3}, "blue": {3, 2}} {
		n.subnet(subnet)
		instances[subnet] = n.instance(subnet, numbers.instance)
		state.Sites[subnet] = site(subnet, numbers.link, instances[subnet])
	}
	n.leader().works(state)
	for range 3 {
		for subnet, i := range instances {
			n.wantAnswer(subnet, i)
		}
	}

	var log bytes.Buffer
	require.Eventually(t, "the log of requests", func() bool {
		log.Reset()
		require.NoError(t, n.host.Requests(t.Context(), "red", 10, &log))
		return strings.Count(log.String(), "\n") == 3 && strings.Count(log.String(), `"client":"192.0.2.1","method":"POST","host":"red.test"`) == 3
	})
	require.Eventually(t, "the metrics", func() bool {
		page := httptest.NewRecorder()
		metrics.Handler(n.host.Metrics).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/", nil))
		return strings.Contains(page.Body.String(), `ciao_ingress_responses_total{class="2xx"} 9`)
	})

	// ARP probes tell the two instances with one address apart.
	alive, dead := n.hold("red", instances["red"]), n.hold("green", instances["green"])
	instances["green"].IP("addr flush dev eth0")
	if got := <-dead; !strings.HasPrefix(got, "502") {
		t.Errorf("the request to a dead instance got %q", got)
	}
	close(instances["red"].release)
	if got := <-alive; got != "red-3" {
		t.Errorf("the request to a live instance got %q", got)
	}
}

// connects reports whether a connection is accepted. link, if any, is the one to leave by.
func connects(from *networktest.Space, link string, source int, address string, within time.Duration) bool {
	dialer := net.Dialer{Timeout: within, LocalAddr: &net.TCPAddr{Port: source}, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failure := raw.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), link) })
		return errors.Join(failure, err)
	}}
	return netns.Inside(from.File(), func() error {
		conn, err := dialer.Dial("tcp4", address)
		if err == nil {
			conn.Close()
		}
		return err
	}) == nil
}

func TestProxyIsConfined(t *testing.T) {
	n, l, i := served(t, false)
	pid := n.proxies()[0].PID
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, thread := range threads {
		status, err := os.ReadFile(thread)
		for _, want := range []string{"Uid:\t65531\t65531\t65531", "Gid:\t65531\t65531\t65531", "CapPrm:\t0000000000000000", "NoNewPrivs:\t1"} {
			if err == nil && !strings.Contains(string(status), want) {
				t.Errorf("%s lacks %q", thread, want)
			}
		}
	}
	if files, err := os.ReadDir(fmt.Sprintf("/proc/%d/root", pid)); err != nil || len(files) > 0 || len(threads) == 0 {
		t.Errorf("its root directory has %v: %v", files, err)
	}
	space, link := networktest.OpenSpace(t, n.proxyNamespace()), network.IngressLink{Subnet: "red", Address: inSubnet(9)}.Name()
	if routes := space.IP("route"); routes != "" {
		t.Errorf("it has routes: %s", routes)
	}
	log := filepath.Join(n.config.Directory, "proxy.log")
	require.NoError(t, os.Truncate(log, 1<<20))
	require.Eventually(t, "the rotation of its log", func() bool {
		now, err1 := os.Stat(log)
		old, err2 := os.Stat(log + ".1")
		return err1 == nil && err2 == nil && now.Size() < 1<<20 && old.Size() >= 1<<20
	})
	defer listenIn(space, ":7000").Close()
	if !connects(space, link, 0, "172.16.0.2:8080", networktest.Arrival) {
		t.Fatal("the route's port is closed")
	}
	state := enabled(site("red", 9, i))
	state.Sites["red"].Routes[0].Port, state.Settings.WebHost = 7001, "cloud.test"
	l.works(state)
	var probes sync.WaitGroup // each waits for its time-out
	for what, open := range map[string]func() bool{
		"a port without a route":        func() bool { return connects(space, link, 0, "172.16.0.2:5432", time.Second) },
		"the link, from a route's port": func() bool { return connects(i.Space, "", 7001, "172.16.0.9:7000", time.Second) },
		"the ingress's port by its link": func() bool {
			return connects(i.Space, "", 0, "172.16.0.9:80", time.Second)
		},
	} {
		probes.Go(func() {
			if open() {
				t.Errorf("%s is open", what)
			}
		})
	}
	probes.Wait()
	require.Eventually(t, "the former route's port to close", func() bool { return !connects(space, link, 0, "172.16.0.2:8080", time.Second) })
}

func TestIsolatedNodeServesInItsOwnNamespace(t *testing.T) {
	n, l, i := served(t, true)
	n.wantAnswer("red", i)
	listenIn(n.machine, ":80").Close()

	state := enabled(site("red", 9, i))
	state.Settings.Address, state.Settings.Holds = floating, true
	l.works(state)
	l.await("the floating address", holds)
	n.subnet("blue") // a pass over the node's namespace must leave the address
	if got := post(n.client(false), floating.String(), "red.test", "/"); got != i.Name {
		t.Errorf("the floating address answers %q", got)
	}
}

func TestLinkWaitsForItsSubnet(t *testing.T) {
	n := newLAN(t).node(false)
	l := n.leader()
	if status := l.apply(enabled(site("red", 9))); status.Subnets["red"] == "" || status.Problem != "" {
		t.Fatalf("confirmed without a link: %+v", status)
	}
	n.subnet("red")
	l.await("the link", func(s routing.Status) bool { return len(s.Subnets) == 0 })
	i := n.instance("red", 2)
	l.works(enabled(site("red", 9, i)))
	n.wantAnswer("red", i)

	// The link outlasts its site while a request is open.
	answer := n.hold("red", i)
	if status := l.apply(enabled()); !slices.Equal(status.Busy, []string{i.Instance}) {
		t.Errorf("busy are %v", status.Busy)
	}
	close(i.release)
	if got := <-answer; got != i.Name {
		t.Errorf("the open request got %q", got)
	}
	space := networktest.OpenSpace(t, n.proxyNamespace())
	require.Eventually(t, "the end of the proxy and its link", func() bool { return len(n.proxies()) == 0 && space.IP("link show type veth") == "" })
	if got := post(n.client(false), n.address, "red.test", "/"); !strings.Contains(got, "EOF") && !strings.Contains(got, "reset") &&
		!strings.Contains(got, "closed") && !strings.Contains(got, "broken pipe") {
		t.Errorf("without a proxy, a request got %q", got)
	}
}

func TestProxyOutlivesItsLauncherAndIsRestarted(t *testing.T) {
	n, l, old := served(t, false)
	saved := filepath.Join(n.config.Directory, "sites")
	stale := filepath.Join(t.TempDir(), "sites")
	require.NoError(t, os.CopyFS(stale, os.DirFS(saved)))
	i := n.instance("red", 3)
	l.works(enabled(site("red", 9, i)))
	before, answer := n.proxies(), n.hold("red", i)
	l.leave()
	n.stop()
	n.wantAnswer("red", i)

	// A killed launcher has not saved the newest backends.
	require.NoError(t, errors.Join(os.RemoveAll(saved), os.Rename(stale, saved)))
	n.config.Opened = func(context.Context) { t.Error("the firewall was changed") }
	n.launch()
	l = n.leader()
	for range 10 {
		n.wantAnswer("red", i)
	}
	if status := l.works(enabled(site("red", 9, old))); !slices.Equal(status.Busy, []string{i.Instance}) || !slices.Equal(n.proxies(), before) {
		t.Errorf("busy are %v; the proxies were %v, and are %v", status.Busy, before, n.proxies())
	}
	close(i.release)
	if got := <-answer; got != i.Name {
		t.Errorf("the open request got %q", got)
	}

	require.NoError(t, errors.Join(before[0].Signal(unix.SIGKILL), before[0].Wait(t.Context())))
	n.wantAnswer("red", old) // it waits in the listener's queue
}

func TestHungProxyIsReplaced(t *testing.T) {
	n, l, i := served(t, false)
	l.leave()
	n.stop()
	n.config.SetProxySilence(time.Second)
	n.launch()
	n.leader().works(enabled(site("red", 9, i)))
	require.NoError(t, n.proxies()[0].Signal(unix.SIGSTOP))
	client := n.client(false)
	require.Eventually(t, "a successor", func() bool { return post(client, n.address, "red.test", "/") == i.Name })
}

func TestUpgradeFailsNoRequest(t *testing.T) {
	n, l, slow := served(t, false)
	answer := n.hold("red", slow)
	i := n.instance("red", 3)
	state := enabled(site("red", 9, i, slow))
	l.works(state)

	var load sync.WaitGroup
	var done atomic.Bool
	var requests atomic.Int64
	defer load.Wait()
	defer done.Store(true)
	for _, keep := range []bool{false, false, true, true} {
		client := n.client(keep)
		load.Go(func() {
			for ; !done.Load(); time.Sleep(2 * time.Millisecond) {
				if got := post(client, n.address, "red.test", "/"); !strings.HasPrefix(got, "red-") {
					t.Errorf("a request failed: %s", got)
					return
				}
				requests.Add(1)
			}
		})
	}
	more := func() {
		from := requests.Load()
		require.Eventually(t, "more requests", func() bool { return requests.Load() > from+200 })
	}
	more()
	first := n.proxies()[0]
	l.leave()
	n.stop()
	n.config.Edition = "second"
	n.launch()
	l = n.leader()
	l.works(state)
	require.Eventually(t, "the first proxy to drain", func() bool {
		log, _ := os.ReadFile(filepath.Join(n.config.Directory, "proxy.log"))
		return strings.Contains(string(log), "finishes its connections")
	})
	more()

	// The first one still gets states, and counts as busy.
	l.works(enabled(site("red", 9, i)))
	more()
	l.await("the busy instance", func(s routing.Status) bool { return slices.Equal(s.Busy, []string{slow.Instance}) })
	close(slow.release)
	if got := <-answer; got != slow.Name {
		t.Errorf("the open request got %q", got)
	}
	require.Eventually(t, "the first proxy to end", func() bool { return !first.Alive() })
	l.await("the end of the drain", func(s routing.Status) bool { return len(s.Busy) == 0 })
	more()
}

func TestTakenPortIsReportedAndRetried(t *testing.T) {
	n := newLAN(t).node(false)
	other := listenIn(n.machine, "127.0.0.1:443")
	l := n.leader()
	status := l.apply(enabled())
	if !strings.Contains(status.Problem, "port 443") || !strings.Contains(status.Problem, fmt.Sprintf("(process %d)", os.Getpid())) || n.host.Listening() {
		t.Errorf("the problem is %q", status.Problem)
	}
	other.Close()
	l.await("the port", func(s routing.Status) bool { return s.Problem == "" })
	if !n.host.Listening() || len(n.proxies()) > 0 {
		t.Errorf("without routes: listening %t, proxies %v", n.host.Listening(), n.proxies())
	}
}

func TestFailingProxyConfirmsNothing(t *testing.T) {
	n := newLAN(t).node(false)
	n.stop()
	n.config.Program, n.config.Arguments = "/bin/sh", []string{"sh", "-c", "read settings; exit 3"}
	n.launch()
	l := n.leader()
	state := enabled()
	state.Settings.WebHost = "cloud.test"
	l.send(state)
	if status := l.await("the problem", func(s routing.Status) bool { return s.Problem != "" }); status.Version != 0 ||
		!strings.Contains(status.Problem, "exit status 3") {
		t.Errorf("the status is %+v", status)
	}
	l.works(enabled())
}

func TestRebootedNodeServesWithoutALeader(t *testing.T) {
	n, l, i := served(t, false)
	web := httptest.NewTLSServer(nil) // for its certificate, which is that of example.com
	web.Close()
	state := enabled(site("red", 9, i))
	state.Certificates = map[string]routing.Certificate{"web/../*": pemOf(t, web.TLS.Certificates[0])}
	state.Settings.WebHost, state.Settings.WebCertificate = "example.com", "web/../*"
	l.works(state)
	l.leave()
	require.NoError(t, filepath.WalkDir(n.config.Directory, func(path string, entry fs.DirEntry, err error) error {
		if info, _ := os.Lstat(path); err == nil && entry.Type() != fs.ModeSocket && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %s", path, info.Mode())
		}
		return err
	}))
	n.reboot()
	require.NoError(t, os.WriteFile(filepath.Join(n.config.Directory, "sites", "damaged.json"), []byte("{"), 0o600))
	n.launch()
	i = n.instance("red", 2)
	client := n.client(false)
	require.Eventually(t, "the route", func() bool { return post(client, n.address, "red.test", "/") == i.Name })

	l = n.leader()
	l.send(state)
	l.await("the lack of a web daemon", func(s routing.Status) bool { return strings.Contains(s.WebProblem, "no web daemon") })
	socket := network.IngressWebSocket(n.cluster)
	defer os.RemoveAll(filepath.Dir(socket))
	daemon, err := weblink.Listen(t.Context(), socket, network.IngressUser)
	require.NoError(t, err)
	serve(t, daemon, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
	secure := client.Transport.(*http.Transport).Clone()
	secure.TLSClientConfig = web.Client().Transport.(*http.Transport).TLSClientConfig
	secure.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return netns.Dial(ctx, n.File(), n.address+":443")
	}
	response, err := (&http.Client{Transport: secure, Timeout: time.Minute}).Get("https://example.com/")
	require.NoError(t, err)
	if response.Body.Close(); response.StatusCode != http.StatusTeapot {
		t.Errorf("the web UI answers %s", response.Status)
	}
	l.await("the web daemon", func(s routing.Status) bool { return s.WebProblem == "" })
}

func pemOf(t *testing.T, pair tls.Certificate) routing.Certificate {
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	return routing.Certificate{
		Chain: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})),
		Key:   string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
	}
}

func TestRemovalLeavesNothing(t *testing.T) {
	require.Command(t, "nft")
	n := newLAN(t).node(false)
	n.subnet("red")
	i, l := n.instance("red", 2), n.leader()
	own := networktest.OpenSpace(t, n.network.Namespace())
	gone := func(proxies ...string) {
		t.Helper()
		for _, path := range append(proxies, n.proxyNamespace(), filepath.Dir(network.IngressRoot(n.cluster))) {
			if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s exists: %v", path, err)
			}
		}
		if left := n.machine.IP("addr") + own.IP("link") + own.Run("nft", "list tables"); strings.Contains(left, "ingress") {
			t.Errorf("this is left:\n%s", left)
		}
		require.Eventually(t, "a free port", func() bool { return !connects(n.Space, "", 0, n.address+":443", networktest.Arrival) })
	}
	enable := func() (proxy string) {
		state := enabled(site("red", 9, i))
		state.Settings.Address, state.Settings.Holds = floating, true
		l.works(state)
		l.await("the floating address", holds)
		n.wantAnswer("red", i)
		return fmt.Sprintf("/proc/%d/fd/0", n.proxies()[0].PID)
	}
	l.apply(routing.State{})
	gone(n.config.Directory)

	proxy := enable()
	l.works(routing.State{})
	gone(proxy, n.config.Directory)

	proxy = enable()
	n.reboot() // as `ciao leave` does
	gone(proxy)
}

func TestStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := host.New(host.Config{Directory: filepath.Join(t.TempDir(), "ingress")})
		open := func() (*io.PipeWriter, *bytes.Buffer, <-chan error) {
			updates, in := io.Pipe()
			t.Cleanup(func() { in.Close() })
			out, ended := new(bytes.Buffer), make(chan error, 1)
			go func() { ended <- h.Serve(t.Context(), updates, out) }()
			synctest.Wait()
			return in, out, ended
		}
		_, _, older := open()
		in, out, newer := open()
		if err := <-older; !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("the older stream ended with %v", err)
		}
		for range 3 {
			time.Sleep(routing.Silence / 2)
			fmt.Fprintln(in, `{"version":0}`)
		}
		if err := <-newer; !errors.Is(err, cluster.ErrTimeout) || strings.Count(out.String(), "\n") != 3 {
			t.Errorf("a stream that fell silent after three heartbeats got %q, and ended with %v", out, err)
		}
		in, _, ended := open()
		fmt.Fprintln(in, `{"version":1,"settings":{"enabled":true}}`)
		if err := <-ended; !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("a stream that began with a change ended with %v", err)
		}
	})
}

var floating = netip.MustParseAddr("192.0.2.50")

func holds(s routing.Status) bool { return s.HoldsAddress && s.AddressProblem == "" }

func holder() routing.State {
	state := enabled()
	state.Settings.Address, state.Settings.Holds = floating, true
	return state
}

func (n *node) hasFloating() bool { return strings.Contains(n.machine.IP("addr"), floating.String()) }

// awaitFloating polls slowly, because each look starts a program.
func (n *node) awaitFloating(what string, want bool) {
	n.t.Helper()
	require.Eventually(n.t, what, func() bool {
		time.Sleep(100 * time.Millisecond)
		return n.hasFloating() == want
	})
}

func TestFloatingAddressHasOneHolder(t *testing.T) {
	lan := newLAN(t)
	a, b := lan.node(false), lan.node(false)
	reaches := func(n *node) {
		t.Helper()
		require.Eventually(t, "the client to reach "+n.name, func() bool {
			return connects(lan.Space, "", 0, floating.String()+":80", time.Second) &&
				strings.Contains(lan.IP("neigh show "+floating.String()), n.machine.Link("eth0").HardwareAddr.String())
		})
	}
	refused := func(l *leader, by string) {
		t.Helper()
		if s := l.await("a conflict", func(s routing.Status) bool { return s.AddressProblem != "" }); s.HoldsAddress || !strings.Contains(s.AddressProblem, by) {
			t.Fatalf("while %s has the address, the status is %+v", by, s)
		}
	}

	lan.IP("addr add " + floating.String() + "/32 dev lan")
	la := a.leader()
	la.apply(holder())
	refused(la, "02:00:00:00:02:fe")
	lan.IP("addr del " + floating.String() + "/32 dev lan")
	la.await("a to take the address", holds)
	reaches(a)

	// a is cut off from the leader, which moves the address.
	la.leave()
	lb := b.leader()
	lb.apply(holder())
	lb.await("b to take the address", holds)
	if a.hasFloating() {
		t.Fatal("both have the address")
	}
	reaches(b)

	// The controller is down, and a reboots with its stale state. Its stream carries no state.
	lb.leave()
	a.reboot()
	a.launch()
	refused(a.leader(), "02:00:00:00:02:02")
	reaches(b)

	// The network splits, and heals.
	lan.IP("link set node-1 nomaster")
	a.awaitFloating("a to take the address", true)
	lan.IP("link set node-1 master lan")
	b.awaitFloating("b to yield", false)
	reaches(a)

	la = a.leader()
	la.apply(enabled())
	if a.hasFloating() {
		t.Error("a has the address although it was told to remove it")
	}
}

func TestFloatingAddressExpiresWithoutALauncher(t *testing.T) {
	n := newLAN(t).node(false)
	l := n.leader()
	l.apply(holder())
	l.leave()
	n.reboot()
	n.config.TimeScale = 0.05
	n.launch()
	n.awaitFloating("the address", true)
	n.stop()
	n.awaitFloating("the address to expire", false)
}
