package kernel_test

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// lend starts a DHCP server. The function returns its log.
func (l *lan) lend(options ...string) (log func() string) {
	file := filepath.Join(l.t.TempDir(), "log")
	l.Start("dnsmasq", append(options, "--keep-in-foreground", "--conf-file=/dev/null", "--user=root", "--pid-file=", "--log-facility="+file,
		"--port=0", "--interface=lan", "--leasefile-ro", "--dhcp-range=192.0.2.100,192.0.2.150,1h")...)
	log = func() string {
		text, _ := os.ReadFile(file) // it comes with the server
		return string(text)
	}
	require.Eventually(l.t, "the DHCP server", func() bool { return strings.Contains(log(), "IP range") })
	return log
}

// unguard lets the machines send with any MAC and address.
func (l *lan) unguard() { l.Run("nft", "delete table bridge guard") }

func TestTryLease(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	log := l.lend() // as in most homes, it takes three seconds to ping an address before it offers it
	before := m.remains()
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := kernel.TryLease(short, m.host.Path(), "eth0"); err == nil || strings.Contains(log(), "DHCPDISCOVER") {
		t.Errorf("behind a guarded switch: %v\n%s", err, log())
	}
	l.unguard()
	require.NoError(t, kernel.TryLease(t.Context(), m.host.Path(), "eth0"))
	require.Eventually(t, "the release", func() bool { return strings.Contains(log(), "DHCPRELEASE") })
	if diff := cmp.Diff(before, m.remains()); diff != "" {
		t.Errorf("the machine is not as before (-before +after):\n%s", diff)
	}
}

func TestMachineReachesItsOwnCNCI(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	l.unguard()
	l.lend("--no-ping")
	m.lent = true
	m.start()
	before := m.remains()
	red := m.tenant("red", 6201)
	one := red.instance(2)
	one.serve()
	const external = "192.0.2.200"
	red.wanted.Endpoints[0].Ports = []network.EndpointPort{{Published: 443, Port: 80}}
	red.wanted.Mappings = []network.Mapping{{External: netip.MustParseAddr(external), Internal: one.address}}
	red.configure()
	for name, from := range map[string]*networktest.Space{"the machine": m.host.Space, "the network": l.Space} {
		require.Eventually(t, name+" reaches the instance", func() bool {
			return asks(from, red.underlay.String(), "443") == "red-2" && asks(from, external, "80") == "red-2"
		})
	}
	l.Run("ping", "-c", "1", "-W", "20", l.address(1))
	if known := l.IP("neigh show " + l.address(1)); !strings.Contains(known, m.host.Link("eth0").HardwareAddr.String()) {
		t.Errorf("the network looks for the machine at %s", known)
	}
	red.wanted.Mappings = nil
	red.configure()
	if routes := m.host.IP("route"); strings.Contains(routes, external) {
		t.Errorf("an address that may be elsewhere now leads here:\n%s", routes)
	}
	require.NoError(t, m.spaces.Remove(t.Context(), "cnci-red"))
	if diff := cmp.Diff(before, m.remains()); diff != "" {
		t.Errorf("the machine is not as before (-before +after):\n%s", diff)
	}
}

// Each address answers the router, so only ciao keeps the tenant from it.
func TestTenantsReachNoMachineByEitherWayOut(t *testing.T) {
	for name, lent := range map[string]bool{"own": true, "shared": false} {
		t.Run(name, func(t *testing.T) {
			l := newLAN(t)
			m1, m2 := l.machine(), l.machine()
			l.unguard()
			l.Run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
			if m1.lent = lent; lent {
				l.lend("--no-ping")
			} else {
				m1.leaves()
			}
			m1.start()
			m2.start()
			red := m1.tenant("red", 6301)
			one := red.instance(2)
			closed := []string{l.address(1), l.address(2)}
			for address, m := range map[string]*machine{"198.18.1.1": m1, "198.18.2.2": m2, "192.0.2.77": m2, "169.254.7.7": m2} {
				m.host.IP("addr add " + address + "/32 dev lo")
				l.IP("route add " + address + " via " + m.facts.Underlay.String())
				closed = append(closed, address)
			}
			require.Eventually(t, "a way to an address that nobody has reported", func() bool { return one.reaches("198.18.2.2") })
			// even there, the tenant cannot pass for its machine, which is a peer
			spread(red, red.on(m2))
			l.Run("sh", "-c", "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 > $f; done")
			before := m2.drops(network.Stranger) // m1 may have flooded frames before m2 knew it as a peer
			one.Do(sendUDP(one.address, netip.MustParseAddr("198.18.2.2"), vxlan(6301, datagram(one, one, "probe"))))
			require.Eventually(t, "the counter of strangers", func() bool { return m2.drops(network.Stranger) > before })
			for _, m := range l.machines {
				condition, err := m.node.Condition()
				require.NoError(t, err)
				red.wanted.Machines = append(red.wanted.Machines, condition.Addresses...)
			}
			red.configure()
			for i, address := range closed {
				l.Run("ping", "-c", "1", "-W", "20", address)
				one.Do(sendUDP(one.address, netip.MustParseAddr(address), []byte("probe")))
				require.Eventually(t, "the CNCI drops what is sent to "+address, func() bool {
					counters, err := red.cnci.Counters(t.Context())
					return err == nil && counters[network.Blocked] == uint64(i+1)
				})
			}
			require.Eventually(t, "a way to what is beyond", func() bool { return one.reaches(beyondLAN) })
		})
	}
}
