package kernel_test

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// lan is a network that takes one MAC and one address from each of its machines, as clouds, WiFi
// and guarded switches do. Beyond it is a place with an address of its own.
type lan struct {
	*networktest.Space
	t        testing.TB
	cluster  string
	machines []*machine
}

const beyondLAN = "198.18.0.1"

func newLAN(t testing.TB) *lan {
	require.Command(t, "dnsmasq", "nft", "iptables")
	l := &lan{Space: networktest.NewSpace(t), t: t, cluster: fmt.Sprintf("t%x", time.Now().UnixNano()&0xffffffff)}
	l.IP("link add lan type bridge")
	l.IP("link set lan up")
	l.IP("addr add 192.0.2.1/24 dev lan")
	l.IP("addr add " + beyondLAN + "/32 dev lo")
	l.Run("nft", "add table bridge guard; add chain bridge guard from { type filter hook prerouting priority 0; }")
	return l
}

// address is that of a machine by its number, from 1 on.
func (l *lan) address(number int) string { return fmt.Sprint("192.0.2.", 10+number) }

// machine adds a machine, in whose own namespace its launcher runs.
func (l *lan) machine() *machine {
	l.t.Helper()
	number := len(l.machines) + 1
	host := networktest.NewSpace(l.t)
	port, mac := fmt.Sprint("port", number), fmt.Sprintf("02:00:00:00:02:%02x", number)
	l.IP("link add " + port + " type veth peer name eth0 address " + mac + " netns " + host.Pid())
	l.IP("link set " + port + " master lan")
	l.IP("link set " + port + " up")
	l.Run("nft", fmt.Sprintf("add rule bridge guard from iifname %s ether saddr != %s counter drop; add rule bridge guard from iifname %[1]s ether type ip ip saddr != %[3]s counter drop",
		port, mac, l.address(number)))
	host.IP("addr add " + l.address(number) + "/24 dev eth0")
	host.IP("link set eth0 up")
	host.IP("route add default via 192.0.2.1")
	m := &machine{t: l.t, name: fmt.Sprint("node-", number), host: &networktest.Host{Space: host}, engine: networktest.NewSpace(l.t), cluster: l.cluster, own: true}
	l.machines = append(l.machines, m)
	return m
}

// leaves makes the way out of the machine's CNCIs; the returned function removes it.
func (m *machine) leaves() (remove func()) {
	m.t.Helper()
	out := kernel.NewWayOut(kernel.WayOutConfig{Cluster: m.cluster, Host: m.host.Path(), State: filepath.Join(m.t.TempDir(), "before.json")})
	if err := out.Apply(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	return func() {
		m.t.Helper()
		if err := out.Remove(m.t.Context()); err != nil {
			m.t.Error(err)
		}
	}
}

// remains is what there is in the machine's own namespace.
func (m *machine) remains() string {
	m.t.Helper()
	return m.host.IP("-brief link") + m.host.IP("-brief addr") + m.host.IP("route") + m.host.Run("nft", "-s", "list", "ruleset") + m.host.Run("cat", "/proc/sys/net/ipv4/ip_forward")
}

// Machines that have one address each, and may send with no other, run a tenant's network: its
// instances reach each other, the gateway on another machine, and what is beyond; and no machine,
// whatever address it has or gets.
func TestMachinesWithOneAddress(t *testing.T) {
	l := newLAN(t)
	m1, m2, m3 := l.machine(), l.machine(), l.machine()
	before := m1.remains()
	remove := m1.leaves()
	for _, m := range l.machines {
		m.start()
	}
	red := m1.tenant("red", 6001)
	far := red.on(m2)
	spread(red, far)
	one, two := red.instance(2), far.instance(3)
	spread(red, far)
	m1.host.IP("addr add 198.18.7.7/32 dev lo") // later than everything else
	for _, c := range []struct {
		name    string
		from    *instance
		to      string
		reaches bool
	}{
		{"a neighbour on another machine", one, two.address.String(), true},
		{"back", two, one.address.String(), true},
		{"what is beyond", one, beyondLAN, true},
		{"what is beyond, from another machine", two, beyondLAN, true},
		{"the machine of its CNCI", one, l.address(1), false},
		{"another machine", one, l.address(3), false},
		{"what else is in the machines' network", two, "192.0.2.1", false},
		{"an address that the machine got later", one, "198.18.7.7", false},
		{"the machine on the way out", two, network.WayOutRange.Addr().Next().String(), false},
	} {
		if c.from.reaches(c.to) != c.reaches {
			t.Errorf("%s reaches %s (%s): %t, want %t", c.from.id, c.name, c.to, !c.reaches, c.reaches)
		}
	}

	t.Run("published ports", func(t *testing.T) {
		one.serve()
		m1.host.Start("busybox", "nc", "-ll", "-p", "8443", "-e", "echo", "a program of the machine")
		require.Eventually(t, "that program listens", func() bool { return asks(l.Space, l.address(1), "8443") != "" })
		red.wanted.Endpoints[0].Ports = []network.EndpointPort{{Published: 16008, Port: 80}, {Published: 8443, Port: 80}, {Published: reservedPort, Port: 80}}
		facts, err := red.cnci.Apply(t.Context(), *red.wanted)
		if err != nil || facts.Underlay.String() != l.address(1) {
			t.Fatalf("facts are %+v, %v", facts, err)
		}
		want := []network.Unpublished{
			{Port: network.MachinePort{Number: 8443}, Problem: "a program of the machine uses it"},
			{Port: network.MachinePort{Number: reservedPort}, Problem: "a daemon of the machine needs it"},
		}
		if diff := cmp.Diff(want, facts.Unpublished); diff != "" {
			t.Errorf("not published (-want +got):\n%s", diff)
		}
		for _, c := range []struct {
			from       *networktest.Space
			port, want string
		}{
			{l.Space, "16008", "red-2"},
			{m3.host.Space, "16008", "red-2"},
			{m1.host.Space, "16008", "red-2"}, // the machine itself
			{two.Space, "16008", "red-2"},     // its own subnet
			{l.Space, "8443", "a program of the machine"},
		} {
			if got := asks(c.from, l.address(1), c.port); got != c.want {
				t.Errorf("port %s answers %q, want %q", c.port, got, c.want)
			}
		}
		red.wanted.Endpoints[0].Ports = nil
		if red.configure(); asks(l.Space, l.address(1), "16008") != "" {
			t.Error("a port that is not published any more answers")
		}
	})

	t.Run("an external IP", func(t *testing.T) {
		wanted, external := *red.wanted, netip.MustParseAddr("192.0.2.200")
		wanted.Mappings = []network.Mapping{{External: external, Internal: one.address}}
		facts, err := red.cnci.Apply(t.Context(), wanted)
		if err != nil || len(facts.Unclaimed) != 1 || !strings.Contains(facts.Unclaimed[0].Problem, "publish a port") {
			t.Errorf("facts are %+v, %v; want %s refused with a way out", facts, err, external)
		}
	})

	t.Run("a machine that is no peer", func(t *testing.T) {
		in, control := networktest.Listen(t, one.Space, "eth0"), networktest.Listen(t, two.Space, "eth0")
		forged := ethernet(one.mac, two.mac, unix.ETH_P_IP, udp(two.address, one.address, 7, 7, []byte("forged")))
		m3.host.Do(sendUDP(netip.MustParseAddr(l.address(3)), netip.MustParseAddr(l.address(1)), vxlan(6001, forged)))
		require.Eventually(t, "the counter of strangers", func() bool { return m1.drops(network.Stranger) == 1 })
		control.Send(datagram(two, one, "control"))
		if in.SeesBefore("control", "forged") {
			t.Error("its frame arrived")
		}
	})

	if seen := l.Run("nft", "list", "table", "bridge", "guard"); strings.Count(seen, "packets 0 ") != 2*len(l.machines) {
		t.Errorf("machines sent with other addresses than their own:\n%s", seen)
	}
	if err := m1.spaces.Remove(t.Context(), "cnci-red"); err != nil {
		t.Fatal(err)
	}
	if err := m1.node.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	remove()
	m1.host.IP("addr del 198.18.7.7/32 dev lo")
	if diff := cmp.Diff(before, m1.remains()); diff != "" {
		t.Errorf("the machine is not as before (-before +after):\n%s", diff)
	}
}

// The machine's address changes, as a DHCP server may want it: its tunnels follow.
func TestMachineGetsAnotherAddress(t *testing.T) {
	l := newLAN(t)
	m1, m2 := l.machine(), l.machine()
	m1.start()
	m2.start()
	red := m1.tenantWithoutCNCI("red", 6101)
	far := red.on(m2)
	one, two := red.lodger(2), far.lodger(3)
	spread(red, far)
	require.Eventually(t, "a path", func() bool { return one.reaches(two.address.String()) })
	l.Run("nft", "flush", "chain", "bridge", "guard", "from")
	m2.host.IP("addr del " + l.address(2) + "/24 dev eth0")
	m2.host.IP("addr add 192.0.2.99/24 dev eth0")
	m2.apply()
	if m2.facts.Underlay.String() != "192.0.2.99" {
		t.Fatalf("the node says that it is at %s", m2.facts.Underlay)
	}
	spread(red, far)
	require.Eventually(t, "a path to the new address", func() bool { return one.reaches(two.address.String()) })
}

// tenantWithoutCNCI is a tenant whose instances reach nobody but each other.
func (m *machine) tenantWithoutCNCI(name string, key uint32) *tenant {
	subnet := network.Subnet{ID: "subnet-" + name, Tenant: name, Key: key, Prefix: privateRange, Gateway: netip.MustParseAddr("172.16.0.1")}
	m.wanted.Subnets = append(m.wanted.Subnets, subnet)
	return &tenant{machine: m, name: name, subnet: subnet}
}

// lodger is an instance of such a tenant.
func (t *tenant) lodger(number int) *instance {
	t.t.Helper()
	address := netip.AddrFrom4([4]byte{172, 16, 0, byte(number)})
	i := &instance{Space: networktest.NewSpace(t.t), tenant: t, id: fmt.Sprintf("%s-%d", t.name, number), address: address, mac: network.MACOf(address).String()}
	t.machine.wanted.Ports = append(t.machine.wanted.Ports, network.Port{Instance: i.id, Subnet: t.subnet.ID, Kind: network.Veth, MAC: i.mac, Addresses: []netip.Addr{address}})
	t.apply()
	t.engine.IP("link set " + network.EngineEnd(i.id) + " netns " + holder(i.Space) + " name eth0")
	i.IP(fmt.Sprintf("addr add %s/24 dev eth0", address))
	i.IP("link set eth0 up")
	return i
}
