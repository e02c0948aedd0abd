package kernel_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

const movePort, storePort = 8897, 8896

// member is a machine with its mesh.
type member struct {
	*machine
	mesh *kernel.Mesh
	peer cluster.MeshPeer
}

// newMember starts a machine that filters reverse paths strictly, as Fedora does.
func newMember(m *machine) *member {
	m.host.Run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	m.start()
	site := network.MeshSite{Guarded: true, MovePort: movePort, StorePort: storePort}
	made := &member{m, m.node.Mesh(site, filepath.Join(m.t.TempDir(), "key")), cluster.MeshPeer{Address: m.facts.Underlay}}
	m.t.Cleanup(func() { require.NoError(m.t, made.mesh.Remove(context.Background())) })
	made.take("")
	return made
}

// take applies one step of the encryption, with some members.
func (m *member) take(step cluster.Encryption, all ...*member) {
	m.t.Helper()
	wanted := network.Mesh{Encryption: step}
	for _, other := range all {
		wanted.Members, wanted.Peers = append(wanted.Members, other.peer.Address), append(wanted.Peers, other.peer)
	}
	var err error
	m.peer.Key, err = m.mesh.Apply(m.t.Context(), wanted)
	require.NoError(m.t, err)
	m.wanted.Encrypted = step.Encrypts()
	m.apply()
}

// encrypt takes all steps on one machine after the other, and calls between after each.
func encrypt(between func(), all ...*member) {
	for _, step := range []cluster.Encryption{cluster.EncryptionPreparing, cluster.EncryptionPreparing, cluster.EncryptionSending, cluster.EncryptionOn} {
		for _, m := range all {
			m.take(step, all...)
			between()
		}
	}
}

// behindNAT adds a machine with the address 10.0.0.10, which a router translates from and to the
// next address of the network.
func (l *lan) behindNAT() *machine {
	router := l.machine()
	m := *router
	m.host, m.public = &networktest.Host{Space: networktest.NewSpace(l.t)}, netip.MustParseAddr(l.address(len(l.machines)))
	router.host.IP("link add inner type veth peer name eth0 netns " + m.host.Pid())
	router.host.Run("sh", "-ec", fmt.Sprintf(`ip address add 10.0.0.1/24 dev inner; ip link set inner up; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip nat {
			chain in { type nat hook prerouting priority -100; iifname eth0 dnat to 10.0.0.10; }
			chain out { type nat hook postrouting priority 100; oifname eth0 snat to %s; }
		}'`, m.public))
	m.host.Run("sh", "-ec", "ip address add 10.0.0.10/24 dev eth0; ip link set eth0 up; ip link set lo up; ip route add default via 10.0.0.1")
	return &m
}

// lodgers makes an instance on each of two machines.
func lodgers(m1, m2 *machine, key uint32) (one, two *instance) {
	red := m1.tenantWithoutCNCI("red", key)
	far := red.on(m2)
	one, two = red.lodger(2), far.lodger(3)
	spread(red, far)
	require.Eventually(m1.t, "a path", func() bool { return one.reaches(two.address.String()) })
	return one, two
}

// bounce sends many full-size packets over a connection to an echo server.
func bounce(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	sent := bytes.Repeat([]byte(text), 2000)
	got := make([]byte, len(sent))
	require.NoError(t, conn.SetDeadline(time.Now().Add(networktest.Arrival)))
	_, err := conn.Write(sent)
	require.NoError(t, err)
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("the connection is broken: %v", err)
	}
}

// leaks reports whether a wire has carried a text since it was last read.
func leaks(l *lan, wire *networktest.Wire, text string) (seen bool) {
	control := rand.Text()
	l.Do(sendUDP(netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr(l.address(1)), []byte(control)))
	if !wire.Finds(networktest.Arrival, func(frame []byte) bool {
		seen = seen || bytes.Contains(frame, []byte(text))
		return bytes.Contains(frame, []byte(control))
	}) {
		l.t.Fatal("the capture has lost packets")
	}
	return seen
}

func TestMeshEncryptionBreaksNoConnection(t *testing.T) {
	for name, add := range map[string]func(*lan) *machine{"directly": (*lan).machine, "behind NAT": (*lan).behindNAT} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLAN(t)
			// Many providers drop fragments, whose flags are in the IPv4 header's seventh byte.
			l.Run("nft", "add rule bridge guard from ip frag-off & 0x3fff != 0 drop")
			m1, m2 := newMember(add(l)), newMember(add(l))
			one, two := lodgers(m1.machine, m2.machine, 6201)
			conn := connect(t, one.Space, two.Space, two.address, func(conn net.Conn) { io.Copy(conn, conn) })
			wire := networktest.Listen(t, l.Space, "port1")
			if bounce(t, conn, "before"); !leaks(l, wire, "before") {
				t.Fatal("the capture misses clear text")
			}

			encrypt(func() { bounce(t, conn, "during") }, m1, m2)
			wire = networktest.Listen(t, l.Space, "port1")
			if bounce(t, conn, "secret"); leaks(l, wire, "secret") {
				t.Error("the network carries clear text")
			}
			require.Eventually(t, "a full-size echo", func() bool { return m1.node.Echo(t.Context(), m2.peer.Address) == nil })
			timeout := m1.host.Run("nsenter", "--net="+m1.node.Namespace(), "unshare", "--mount", "sh", "-ec",
				"mount -t sysfs sysfs /sys; cat /sys/class/net/"+network.VXLANName("subnet-red")+"/gro_flush_timeout")
			if userspace := m1.host.IP("link show type tun") != ""; userspace == (strings.TrimSpace(timeout) == "0") {
				t.Errorf("wireguard-go in use: %t, but the tunnel's GRO timeout is %s", userspace, timeout)
			}
			// A guest that ignores ICMP still sends with its own MTU.
			one.Run("sh", "-c", "ip route flush cache; echo 2 >/proc/sys/net/ipv4/ip_no_pmtu_disc")
			one.Run("ping", "-c", "1", "-w", "20", "-M", "dont", "-s", "1422", two.address.String())
			two.Start("busybox", "nc", "-l", "-p", "80")
			arriving := networktest.Listen(t, two.Space, "eth0")
			one.Start("busybox", "nc", two.address.String(), "80")
			if !arriving.Finds(networktest.Arrival, func(frame []byte) bool { return bytes.Contains(frame, []byte{2, 4, 1350 >> 8, 1350 & 0xff}) }) {
				t.Error("new connections do not leave room for WireGuard")
			}
		})
	}
}

func TestMeshEncryptionFailsClosed(t *testing.T) {
	t.Parallel()
	l := newLAN(t)
	first := l.machine()
	before := first.remains() + first.host.IP("rule") + first.host.IP("route show table all")
	m1, m2 := newMember(first), newMember(l.machine())
	one, two := lodgers(m1.machine, m2.machine, 6202)
	encrypt(func() {}, m1, m2)
	works := func() bool { return one.reaches(two.address.String()) }
	for name, damage := range map[string]string{
		"the device":  "ip link del " + network.WireGuardLink(m1.cluster, m1.name),
		"the rule":    "ip rule del priority 889",
		"the routes":  "ip route flush table 8890",
		"the filters": "nft flush ruleset; ip link del " + network.WireGuardLink(m1.cluster, m1.name),
	} {
		require.Eventually(t, "a path", works)
		wire := networktest.Listen(t, l.Space, "port1")
		m1.host.Run("sh", "-ec", damage)
		networktest.Listen(t, one.Space, "eth0").Send(datagram(one, two, "secret"))
		if leaks(l, wire, "secret") {
			t.Errorf("without %s, the network carries clear text", name)
		}
		m1.node = m1.launch() // it has not seen the tables vanish
		m1.take(cluster.EncryptionOn, m1, m2)
	}
	require.Eventually(t, "a path", works)

	arriving := networktest.Listen(t, one.Space, "eth0")
	l.IP("addr add " + l.address(2) + "/32 dev lo")
	l.Do(sendUDP(m2.peer.Address, m1.peer.Address, vxlan(6202, datagram(two, one, "forged"))))
	l.IP("addr del " + l.address(2) + "/32 dev lo")
	require.Eventually(t, "the counter of clear text", func() bool {
		return strings.Contains(m1.host.Run("nft", "list", "chain", "ip", network.MeshTable(m1.cluster), "input"), "packets 1 ")
	})
	require.Eventually(t, "a path", works)
	networktest.Listen(t, two.Space, "eth0").Send(datagram(two, one, "control"))
	if arriving.SeesBefore("control", "forged") {
		t.Error("a clear packet with a member's address reaches an instance")
	}

	if m1.take(cluster.EncryptionOn, m1); works() {
		t.Error("a removed node is still reached")
	}
	require.NoError(t, m1.node.Remove(t.Context()))
	require.NoError(t, m1.mesh.Remove(t.Context()))
	if diff := cmp.Diff(before, m1.remains()+m1.host.IP("rule")+m1.host.IP("route show table all")); diff != "" {
		t.Errorf("the machine is not as before (-before +after):\n%s", diff)
	}
}

func TestMeshPreparationFindsWhatWouldBreak(t *testing.T) {
	t.Parallel()
	l := newLAN(t)
	m1, m2 := newMember(l.machine()), newMember(l.machine())
	for range 2 { // the first round creates the keys
		m1.take(cluster.EncryptionPreparing, m1, m2)
		m2.take(cluster.EncryptionPreparing, m1, m2)
	}
	reached := func() bool {
		unreached, err := m1.mesh.Unreached(t.Context(), []netip.Addr{m2.peer.Address})
		require.NoError(t, err)
		return len(unreached) == 0
	}
	require.Eventually(t, "an answer through WireGuard", reached)
	for _, rule := range []string{"udp dport 8891", `iifname != "eth0" udp dport 8890`} {
		m2.host.Run("nft", "table ip own { chain in { type filter hook input priority 0; "+rule+" drop; }; }")
		if reached() {
			t.Errorf("a firewall that drops %s is not noticed", rule)
		}
		m2.host.Run("nft", "delete table ip own")
	}
}

func TestMeshGuardsInternalPorts(t *testing.T) {
	t.Parallel()
	l := newLAN(t)
	m1, m2, stranger := newMember(l.machine()), newMember(l.machine()), newMember(l.machine())
	m1.take("", m1, m2)
	connects := func(from *member, port int) bool {
		var err error
		from.host.Do(func() error {
			var conn net.Conn
			if conn, err = net.DialTimeout("tcp", fmt.Sprint(m1.peer.Address, ":", port), time.Second); err == nil {
				conn.Close()
			}
			return nil
		})
		return err == nil
	}
	for _, port := range []int{movePort, storePort, 8889} {
		m1.host.Start("busybox", "nc", "-ll", "-p", fmt.Sprint(port), "-e", "true")
		require.Eventually(t, "a member connects", func() bool { return connects(m2, port) })
	}
	require.Eventually(t, "a stranger reaches the API", func() bool { return connects(stranger, 8889) })
	require.Eventually(t, "a member's echo", func() bool { return m2.node.Echo(t.Context(), m1.peer.Address) == nil })
	if connects(stranger, movePort) || connects(stranger, storePort) || stranger.node.Echo(t.Context(), m1.peer.Address) == nil {
		t.Error("a stranger reaches an internal port")
	}
	_, err := m1.mesh.Apply(t.Context(), network.Mesh{Members: []netip.Addr{m2.peer.Address}, Leaderless: true})
	require.NoError(t, err)
	require.Eventually(t, "a controller with a new address reaches the store", func() bool { return connects(stranger, storePort) })
}
