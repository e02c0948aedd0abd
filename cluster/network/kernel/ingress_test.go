package kernel_test

import (
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// answerOn makes a namespace answer on ports of all its addresses.
func answerOn(t *testing.T, space *networktest.Space, ports ...string) {
	for _, port := range ports {
		var listener net.Listener
		space.Do(func() (err error) {
			listener, err = net.Listen("tcp4", ":"+port)
			return err
		})
		t.Cleanup(func() { listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				_, _ = conn.Write([]byte(port))
				conn.Close()
			}
		}()
	}
}

func wantOpen(t *testing.T, from *instance, addresses ...string) {
	t.Helper()
	for _, address := range addresses {
		for _, port := range []string{"80", "443"} {
			require.Eventually(t, address+":"+port, func() bool { return asks(from.Space, address, port) == port })
		}
	}
}

func wantClosed(t *testing.T, from *instance, destinations ...string) {
	t.Helper()
	var probes sync.WaitGroup // each waits for its time-out
	for _, destination := range destinations {
		probes.Go(func() {
			if address, port, _ := net.SplitHostPort(destination); asks(from.Space, address, port) != "" {
				t.Errorf("%s is open", destination)
			}
		})
	}
	probes.Wait()
}

// The first machine's uplink is a bridge, whose network its own rules close as well.
func TestInstancesReachTheIngressBySharedEgress(t *testing.T) {
	l := newLAN(t)
	m1, m2 := l.machine(), l.machine()
	a1, a2 := l.address(1), l.address(2)
	for _, command := range []string{
		"addr flush dev eth0", "link set eth0 down", "link set eth0 name port0 up", "link add eth0 address 02:00:00:00:02:01 up type bridge",
		"link set port0 master eth0", "addr add " + a1 + "/24 dev eth0", "route add default via 192.0.2.1",
	} {
		m1.host.IP(command)
	}
	for _, space := range []*networktest.Space{m1.host.Space, m2.host.Space, l.Space} {
		answerOn(t, space, "80", "443", "5432")
	}
	listening := false
	out := kernel.NewWayOut(kernel.WayOutConfig{
		Cluster: m1.cluster, Host: m1.host.Path(), State: filepath.Join(t.TempDir(), "before.json"), Ingress: func() bool { return listening },
	})
	require.NoError(t, out.Apply(t.Context()))
	m1.start()
	red := m1.tenant("red", 6601)
	client := red.instance(2)
	red.wanted.Ingress = []netip.Addr{netip.MustParseAddr(a1), netip.MustParseAddr(a2)}
	red.configure()
	require.NoError(t, out.Apply(t.Context()))
	wantOpen(t, client, a2)
	wantClosed(t, client, a1+":80") // another program has it

	listening = true
	require.NoError(t, out.Apply(t.Context()))
	wantOpen(t, client, a1)
	wantClosed(t, client, a1+":5432", a2+":5432", "192.0.2.1:80")

	red.wanted.Ingress = nil
	red.configure()
	wantClosed(t, client, a1+":80", a2+":443")
}

// A CNCI's macvlan does not reach its parent, so the CNCI must notice an address that moves there.
func TestInstancesReachTheIngressOfTheirOwnMachine(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	l.unguard()
	l.lend("--no-ping")
	m.lent = true
	m.start()
	answerOn(t, m.host.Space, "80", "443", "5432")
	red := m.tenant("red", 6602)
	client := red.instance(2)
	floating := netip.MustParseAddr("192.0.2.9")
	red.wanted.Ingress = []netip.Addr{netip.MustParseAddr(l.address(1)), floating}
	red.configure()
	var agent sync.WaitGroup
	t.Cleanup(agent.Wait)
	agent.Go(func() { _ = red.cnci.Run(t.Context()) })

	address, err := m.node.Ingress().Floating(t.Context(), floating)
	require.NoError(t, err)
	defer address.Close()
	require.NoError(t, address.Take(time.Hour))
	wantOpen(t, client, l.address(1), floating.String())
	wantClosed(t, client, floating.String()+":5432")

	// A renewed lease can leave the floating address first on the link.
	m.host.IP("addr del " + l.address(1) + "/24 dev eth0")
	m.host.IP("addr add " + l.address(1) + "/24 dev eth0")
	if m.apply(); m.facts.Underlay.String() != l.address(1) {
		t.Errorf("the node's address is %s", m.facts.Underlay)
	}
}
