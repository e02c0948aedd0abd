package firewall

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// newGuest is a machine on the underlay, as a CNCI is. Its packets are what a tenant's are once the
// CNCI has let them out.
func newGuest(t *testing.T, host *networktest.Host) *networktest.Space {
	guest := networktest.NewSpace(t)
	host.IP("link add guest link " + networktest.Parent + " type macvlan mode bridge")
	host.IP("link set guest netns " + guest.Pid())
	give(guest, "guest", "198.51.100.60/24", "fd7a:31c5:90e4::60/64")
	guest.IP("route add default via " + networktest.HostAddress.String())
	guest.IP("-6 route replace default via " + networktest.HostAddress6.String()) // an advertised one may be first
	return guest
}

// give gives a link addresses that are good at once.
func give(space *networktest.Space, link string, addresses ...string) {
	space.Run("sh", "-c", "echo 0 > /proc/sys/net/ipv6/conf/"+link+"/disable_ipv6")
	for _, address := range addresses {
		space.IP("addr add " + address + " dev " + link + " nodad")
	}
	space.IP("link set " + link + " up")
}

func reaches(from *networktest.Space, address string) bool {
	_, err := from.Try("ping", "-c", "1", "-W", "1", address)
	return err == nil
}

// Addresses that the machine gets later are closed as well, without another Apply.
func TestHostStaysClosed(t *testing.T) {
	require.Root(t)
	require.Command(t, "nft", "iptables", "ping")
	host := networktest.NewHost(t)
	guest := newGuest(t, host)
	config := newTestHost(t, host.Space)
	if err := config.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}

	container := networktest.NewSpace(t)
	host.Run("sh", "-c", `set -e
		ip link add new type veth peer name new2
		ip link add docker9 type bridge; ip link add port type veth peer name eth0; ip link set port master docker9 up
		ip route add local 192.0.2.128/25 dev lo`)
	give(host.Space, "new", "192.0.2.1/26", "2001:db8:9::1/64")
	host.IP("link set new2 up")
	host.Run("sh", "-c", "ip -6 route add local 2001:db8:b::/64 dev new table 42; ip -6 rule add to 2001:db8:b::/64 lookup 42")
	give(host.Space, "docker9", "172.29.0.1/24", "2001:db8:a::1/64")
	host.IP("link set eth0 netns " + container.Pid())
	give(container, "eth0", "172.29.0.2/24", "2001:db8:a::2/64")
	container.IP("route add default via 172.29.0.1")
	container.IP("-6 route add default via 2001:db8:a::1")

	closed := map[string]string{
		"an address": "192.0.2.1", "an IPv6 address": "2001:db8:9::1", "an anycast address": "2001:db8:9::", "a local route": "192.0.2.200",
		"a local route of another table": "2001:db8:b::7",
		"a bridge":                       "172.29.0.1", "a container on it": "172.29.0.2", "the container by IPv6": "2001:db8:a::2",
	}
	for name, address := range closed {
		if reaches(guest, address) {
			t.Errorf("%s, %s, is open", name, address)
		}
	}
	for _, address := range []string{networktest.HostAddress.String(), networktest.HostAddress6.String(), networktest.OutsideAddress, networktest.OutsideAddress6} {
		if !reaches(guest, address) {
			t.Errorf("%s is closed", address)
		}
	}
	// The answers to whom the machine calls by any of its addresses, and to whom it routes, do
	// arrive.
	host.IP("addr add fd7a:31c5:90e4::77/64 dev " + config.config.Interface + " nodad")
	for _, from := range []string{"192.0.2.1", "2001:db8:9::1", "fd7a:31c5:90e4::77"} {
		host.IP("neigh flush all")
		to := "198.51.100.60"
		if strings.Contains(from, ":") {
			to = "fd7a:31c5:90e4::60"
		}
		if out, err := host.Try("ping", "-c", "1", "-W", "2", "-I", from, to); err != nil {
			t.Errorf("the machine does not reach %s from %s: %s", to, from, out)
		}
	}
	if !reaches(container, "198.51.100.60") {
		t.Error("a container of the machine does not reach the underlay")
	}
	if err := config.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	for name, address := range closed {
		if !reaches(guest, address) {
			t.Errorf("%s, %s, is closed without the rules: this test proves nothing", name, address)
		}
	}
}

// A machine whose way out is a bridge, as on those that have virtual machines of their own, lets
// tenants through it and not into it.
func TestHostWithAnUplinkThatIsABridge(t *testing.T) {
	require.Root(t)
	require.Command(t, "nft", "iptables", "ping")
	host := networktest.NewHost(t)
	guest := newGuest(t, host)
	router, far := networktest.NewSpace(t), "192.0.2.9"
	config := newTestHost(t, host.Space)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	changed, err := config.Follow(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := config.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	host.Run("sh", "-c", "ip link add br0 type bridge; ip link add port type veth peer name eth0; ip link set port master br0 up")
	host.IP("link set eth0 netns " + router.Pid())
	give(host.Space, "br0", "10.9.0.2/24")
	give(router, "eth0", "10.9.0.1/24")
	router.IP("addr add " + far + "/32 dev lo")
	for range len(changed) {
		<-changed
	}
	host.IP("route add default via 10.9.0.1")
	<-changed
	if err := config.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !reaches(guest, far) {
		t.Error("the world beyond the bridge is closed")
	}
	if reaches(guest, "10.9.0.1") {
		t.Error("who is on the bridge is open")
	}
}

// Connections that stand go on when somebody flushes all rules and they are made again, both those
// that the machine translates and its own by its address on the underlay, as those of `ciao exec`
// are.
func TestConnectionsOutliveAFlush(t *testing.T) {
	require.Root(t)
	require.Command(t, "nft", "iptables")
	host := networktest.NewHost(t)
	guest := newGuest(t, host)
	host.Run("nft", "flush", "ruleset") // the test's own way out is not needed
	config := newTestHost(t, host.Space)
	if err := config.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	all := map[string]func(string) error{
		"through the machine":         connection(t, host.Outside, networktest.OutsideAddress, guest),
		"through the machine by IPv6": connection(t, host.Outside, networktest.OutsideAddress6, guest),
		"of the machine to itself":    connection(t, host.Space, networktest.HostAddress.String(), host.Space),
	}
	for range 2 {
		host.Run("nft", "flush", "ruleset")
		for name, say := range all {
			if strings.HasPrefix(name, "of the machine") { // while there are no rules, too
				if err := say(name); err != nil {
					t.Errorf("connection %s after the flush: %v", name, err)
				}
			}
		}
		if err := config.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		for name, say := range all {
			if err := say(name); err != nil {
				t.Errorf("connection %s after the repair: %v", name, err)
			}
		}
	}
}

// connection connects two places; what is said on it must come back.
func connection(t *testing.T, server *networktest.Space, address string, client *networktest.Space) func(text string) error {
	t.Helper()
	var listener net.Listener
	server.Do(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(address, "0"))
		return err
	})
	t.Cleanup(func() { listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			io.Copy(conn, conn)
			conn.Close()
		}
	}()
	var conn net.Conn
	client.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp", listener.Addr().String(), 20*time.Second)
		return err
	})
	t.Cleanup(func() { conn.Close() })
	return func(text string) error {
		conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, err := io.WriteString(conn, text)
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, len(text)))
		}
		return err
	}
}
