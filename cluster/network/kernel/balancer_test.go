package kernel_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	virtual = "172.16.0.250"
	refusal = "refused"
)

// backend makes an instance that answers each message to port 7, by TCP or UDP, with its id and the
// client's address.
func (t *tenant) backend(number int) *instance {
	i := t.instance(number)
	var listener net.Listener
	var packets net.PacketConn
	i.Do(func() (err error) {
		if listener, err = net.Listen("tcp4", ":7"); err == nil {
			packets, err = net.ListenPacket("udp4", ":7")
		}
		return err
	})
	t.t.Cleanup(func() { listener.Close(); packets.Close() })
	answer := func(client net.Addr) []byte {
		host, _, _ := net.SplitHostPort(client.String())
		return []byte(i.id + " " + host)
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()
				for _, err := conn.Read(make([]byte, 1)); err == nil; _, err = conn.Read(make([]byte, 1)) {
					conn.Write(answer(conn.RemoteAddr()))
				}
			}()
		}
	}()
	go func() {
		for _, from, err := packets.ReadFrom(make([]byte, 1)); err == nil; _, from, err = packets.ReadFrom(make([]byte, 1)) {
			packets.WriteTo(answer(from), from)
		}
	}()
	return i
}

// balance gives the tenant the service web. It is published at port 8007 of the CNCI, and at port
// 80 of its external addresses.
func (t *tenant) balance(s network.Service, backends ...*instance) {
	t.t.Helper()
	s.Name, s.Address = "web", netip.MustParseAddr(virtual)
	s.Ports = []network.EndpointPort{{Published: 8007, Port: 7}, {Published: 8007, Port: 7, UDP: true}, {Published: 80, Port: 7, External: true}}
	for _, i := range backends {
		s.Backends = append(s.Backends, i.address)
	}
	t.wanted.Services = []network.Service{s}
	t.configure()
}

// dialFrom connects to a target such as "tcp 192.0.2.1:80".
func dialFrom(from *networktest.Space, target string) (conn net.Conn, err error) {
	protocol, address, _ := strings.Cut(target, " ")
	err = netns.Inside(from.File(), func() error {
		conn, err = net.DialTimeout(protocol, address, networktest.Arrival)
		return err
	})
	return conn, err
}

// exchange returns a backend's answer, refusal, or the text of another error.
func exchange(conn net.Conn, err error) string {
	answer, n := make([]byte, 64), 0
	if err == nil {
		conn.SetDeadline(time.Now().Add(networktest.Arrival))
		_, err = io.WriteString(conn, "?")
	}
	if err == nil {
		n, err = conn.Read(answer)
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return refusal
	case err != nil:
		return err.Error()
	}
	return string(answer[:n])
}

func call(from *networktest.Space, target string) string {
	conn, err := dialFrom(from, target)
	if err == nil {
		defer conn.Close()
	}
	return exchange(conn, err)
}

// wantAnswers checks the distinct answers to new connections. It makes so many that one of two
// backends is missed once in 2^39 runs.
func wantAnswers(t *testing.T, from *networktest.Space, target string, want ...string) {
	t.Helper()
	got := map[string]bool{}
	for range 40 {
		answer := call(from, target)
		if got[answer] = true; answer == refusal || !slices.Contains(want, answer) {
			break // the kernel limits the rate of ICMP errors
		}
	}
	if answers := slices.Sorted(maps.Keys(got)); !slices.Equal(answers, want) {
		t.Errorf("%s: got %q, want %q", target, answers, want)
	}
}

func TestBalancer(t *testing.T) {
	m := newMachine(t)
	red, blue := m.tenant("red", 7001), m.tenant("blue", 7002)
	a, b, client, stranger := red.backend(2), red.backend(3), red.instance(4), blue.backend(2)
	const external = "198.51.100.20"
	red.wanted.Lent, blue.wanted.Lent = []netip.Prefix{lent}, []netip.Prefix{lent}
	red.wanted.Mappings = []network.Mapping{{External: netip.MustParseAddr(external), Internal: netip.MustParseAddr(virtual)}}
	red.balance(network.Service{}, a, b)
	blue.balance(network.Service{}, stranger)
	own := red.underlay.String()
	inside := []string{"tcp " + virtual + ":7", "udp " + virtual + ":7"}
	outside := []string{"tcp " + own + ":8007", "udp " + own + ":8007", "tcp " + external + ":80", "udp " + external + ":7"}
	fromA, fromB := "red-2 172.16.0.1", "red-3 172.16.0.1"

	t.Run("the name has only the virtual address", func(t *testing.T) {
		require.Eventually(t, "the name", func() bool { return client.ask("web", dns.TypeA)[0] == virtual })
		for _, name := range []string{"web", "web.red.ciao"} {
			if got := client.ask(name, dns.TypeAAAA); got[0] != "NOERROR" {
				t.Errorf("AAAA of %s: %v", name, got)
			}
		}
		if sockets := red.gateway.Run("ss", "-Hlnu"); strings.Contains(sockets, virtual) {
			t.Errorf("dnsmasq has a socket for each service:\n%s", sockets)
		}
	})
	t.Run("the subnet reaches all backends at every address", func(t *testing.T) {
		for _, target := range slices.Concat(inside, outside) {
			wantAnswers(t, client.Space, target, fromA, fromB)
			wantAnswers(t, a.Space, target, fromA, fromB)
		}
	})
	t.Run("clients from outside keep their address", func(t *testing.T) {
		for _, target := range outside {
			wantAnswers(t, m.host.Space, target, "red-2 198.51.100.1", "red-3 198.51.100.1")
		}
	})
	t.Run("others reach only external addresses", func(t *testing.T) {
		wantAnswers(t, stranger.Space, inside[0], "blue-2 172.16.0.1")
		wantAnswers(t, stranger.Space, outside[0], refusal)
		wantAnswers(t, stranger.Space, outside[1], refusal)
		wantAnswers(t, stranger.Space, outside[2], "red-2 "+blue.underlay.String(), "red-3 "+blue.underlay.String())
		m.host.IP("route add " + virtual + " via " + own)
		dropped := func() uint64 {
			counters, err := red.cnci.Counters(t.Context())
			require.NoError(t, err)
			return counters[network.Other]
		}
		before := dropped()
		m.host.Do(sendUDP(networktest.HostAddress, netip.MustParseAddr(virtual), []byte("probe")))
		require.Eventually(t, "the CNCI drops it", func() bool { return dropped() > before })
	})
	t.Run("a removed backend keeps TCP connections and loses UDP flows", func(t *testing.T) {
		red.balance(network.Service{}, a)
		conns := map[string]net.Conn{}
		for _, target := range slices.Concat(inside, outside) {
			conn, err := dialFrom(client.Space, target)
			if got := exchange(conn, err); got != fromA {
				t.Fatalf("%s: %s", target, got)
			}
			defer conn.Close()
			conns[target] = conn
		}
		red.cnci = red.agent() // it does not know the earlier backends
		red.balance(network.Service{}, b)
		for target, conn := range conns {
			if got, want := exchange(conn, nil), map[string]string{"tcp": fromA, "udp": fromB}[target[:3]]; got != want {
				t.Errorf("%s: got %q, want %q", target, got, want)
			}
		}
		red.balance(network.Service{})
		if got := exchange(conns[inside[0]], nil); got != fromA {
			t.Errorf("without any backend: %s", got)
		}
	})
	t.Run("changes lose no connection", func(t *testing.T) {
		red.balance(network.Service{}, a)
		stop, failed := make(chan struct{}), make(chan string, 1)
		go func() {
			defer close(failed)
			for {
				select {
				case <-stop:
					return
				default:
				}
				if got := call(client.Space, inside[0]); got != fromA && got != fromB {
					failed <- got
					return
				}
			}
		}()
		for round := range 12 {
			red.balance(network.Service{}, [][]*instance{{a, b}, {b}, {a}}[round%3]...)
		}
		close(stop)
		if got, ok := <-failed; ok {
			t.Error(got)
		}
	})
	t.Run("without a backend only the unready reach it", func(t *testing.T) {
		red.balance(network.Service{Unready: []netip.Addr{a.address, b.address}})
		for _, target := range inside {
			wantAnswers(t, client.Space, target, refusal)
			wantAnswers(t, b.Space, target, fromB)
		}
		for _, target := range outside {
			wantAnswers(t, m.host.Space, target, refusal)
		}
	})
	t.Run("a service of one instance", func(t *testing.T) {
		single := network.Service{Single: true, Unready: []netip.Addr{b.address}}
		red.balance(single, a) // during an update
		wantAnswers(t, client.Space, inside[0], fromA)
		wantAnswers(t, b.Space, inside[0], fromB)
		red.balance(single)
		wantAnswers(t, client.Space, inside[0], fromB)
		wantAnswers(t, m.host.Space, outside[0], refusal)
	})
	t.Run("ARP caches follow an address that changes hands", func(t *testing.T) {
		cached := func(mac net.HardwareAddr) func() bool {
			return func() bool { return strings.Contains(client.IP("neigh show "+virtual), mac.String()) }
		}
		red.wanted.Services, red.wanted.Mappings = nil, nil
		red.configure()
		require.Eventually(t, "an instance's MAC", cached(network.MACOf(netip.MustParseAddr(virtual))))
		red.balance(network.Service{}, a)
		require.Eventually(t, "the gateway's MAC", cached(network.MACOf(red.subnet.Gateway)))
	})
}

func TestBalancerOnMachinePorts(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	m.leaves()
	m.start()
	red, blue := m.tenant("red", 7101), m.tenant("blue", 7102)
	a, stranger := red.backend(2), blue.instance(2)
	for _, protocol := range []string{"tcp", "udp"} {
		target := fmt.Sprintf("%s %s:8007", protocol, l.address(1))
		red.balance(network.Service{}, a)
		wantAnswers(t, l.Space, target, "red-2 192.0.2.1")
		wantAnswers(t, a.Space, target, "red-2 172.16.0.1")
		wantAnswers(t, stranger.Space, target, refusal)
		red.balance(network.Service{})
		wantAnswers(t, l.Space, target, refusal)
	}
}
