package kernel_test

import (
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// forwarder gives the tenant's node a forwarder for some TCP and UDP ports.
func (t *tenant) forwarder(host uint32, ports ...uint16) network.IngressLink {
	link := network.IngressLink{Subnet: t.subnet.ID, Prefix: t.subnet.Prefix, Address: cluster.HostAddress(t.subnet.Prefix, host)}
	for _, port := range ports {
		link.Published = append(link.Published, network.MachinePort{Number: port}, network.MachinePort{Number: port, UDP: true})
	}
	t.machine.wanted.Ports = append(t.machine.wanted.Ports, link.ForwarderPort())
	t.wanted.Forwarders = append(t.wanted.Forwarders, link.Address)
	return link
}

// serveOnIngress leads a port of the ingress to port 7 of a backend, and the next one to port 8.
func (t *tenant) serveOnIngress(port uint16, backend *instance) {
	t.wanted.Services = []network.Service{{Name: "mail", Address: netip.MustParseAddr(virtual), Backends: []netip.Addr{backend.address}, Ports: []network.EndpointPort{
		{Published: port, Port: 7, External: true, Ingress: true},
		{Published: port, Port: 7, External: true, Ingress: true, UDP: true},
		{Published: port + 1, Port: 8, External: true, Ingress: true},
	}}}
	t.configure()
}

// Two tenants with the same addresses have their CNCIs on the first of two machines, which are
// behind NAT and encrypt their tunnels.
func TestIngressPorts(t *testing.T) {
	const client = "192.0.2.1"
	l := newLAN(t)
	m1, m2 := newMember(l.behindNAT()), newMember(l.behindNAT())
	a1, a2 := l.address(1), l.address(2)
	m2.host.Run("iptables", "-P", "FORWARD", "DROP")
	m1.leaves()
	m2.leaves()
	encrypt(func() {}, m1, m2)
	red, blue := m1.tenant("red", 6701), m1.tenant("blue", 6702)
	red.gateway.Run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	farRed, farBlue := red.on(m2.machine), blue.on(m2.machine)
	mail, game := red.backend(2), blue.backend(2)
	near := []network.IngressLink{red.forwarder(252, 25)}
	far := []network.IngressLink{farRed.forwarder(253, 25, 26), farBlue.forwarder(253, 35, 22, reservedPort)}
	spread(red, farRed)
	spread(blue, farBlue)
	red.wanted.Ingress = []netip.Addr{netip.MustParseAddr(a2)}
	red.serveOnIngress(25, mail)
	blue.serveOnIngress(35, game)
	want := func(from *networktest.Space, target, answer string) {
		t.Helper()
		for _, protocol := range []string{"tcp ", "udp "} {
			if got := call(from, protocol+target); got != answer {
				t.Errorf("%s%s answers %q, want %q", protocol, target, got, answer)
			}
		}
	}

	early, err := dialFrom(l.Space, "udp "+a2+":25")
	if got := exchange(early, err); got != refusal {
		t.Fatalf("before it is published, the port answers %q", got)
	}
	defer early.Close()
	answerOn(t, m2.host.Space, "22")
	f1, f2 := m1.node.Ingress().Forwarders(nil), m2.node.Ingress().Forwarders([]uint16{reservedPort})
	if problems := f1.Apply(t.Context(), near); len(problems) > 0 {
		t.Fatal(problems)
	}
	for range 2 {
		problems := f2.Apply(t.Context(), far)
		if len(problems) != 2 || !strings.Contains(problems["22/tcp"], "a program of the machine") || !strings.Contains(problems["8888/tcp"], "a daemon") {
			t.Fatal(problems)
		}
	}
	want(l.Space, a1+":25", "red-2 "+client)
	want(l.Space, a2+":25", "red-2 "+client)
	want(l.Space, a2+":35", "blue-2 "+client)
	want(l.Space, a1+":35", refusal) // the CNCI does not publish it
	want(m2.host.Space, "10.0.0.10:25", "red-2 10.0.0.10")
	want(mail.Space, a2+":25", "red-2 172.16.0.1")
	if got := exchange(early, nil); got != "red-2 "+client {
		t.Errorf("a flow from before the port was published gets %q", got)
	}
	if got := asks(l.Space, a2, "22"); got != "22" {
		t.Errorf("the machine's own program answers %q", got)
	}

	t.Run("large transfers are encrypted", func(t *testing.T) {
		var listener net.Listener
		mail.Do(func() (err error) { listener, err = net.Listen("tcp4", ":8"); return err })
		defer listener.Close()
		go func() {
			if conn, err := listener.Accept(); err == nil {
				defer conn.Close()
				io.Copy(conn, conn)
			}
		}()
		wire := networktest.Listen(t, l.Space, "port1")
		conn := dialTCP(t, l.Space, a2+":26")
		if bounce(t, conn, "a letter"); leaks(l, wire, "a letter") {
			t.Error("the CNCI's machine has sent or received clear text")
		}
	})

	t.Run("clients are outside for security groups", func(t *testing.T) {
		for from, answer := range map[string]string{
			cluster.PeerOutside: "red-2 " + client, "192.0.2.0/30": "red-2 " + client,
			cluster.PeerSubnet: refusal, "mail": refusal, "198.18.0.0/24": refusal,
		} {
			enforce(policyOf(group("mail", allow(cluster.Rule{From: from}), cluster.Rules{None: true}, mail)), red, farRed)
			want(l.Space, a2+":25", answer)
		}
		enforce(policyOf(), red, farRed)
	})

	t.Run("no client passes for an instance", func(t *testing.T) {
		l.IP("addr add 172.16.0.9/32 dev lo")
		l.Do(func() error {
			conn, err := net.DialUDP("udp4", &net.UDPAddr{IP: net.ParseIP("172.16.0.9")}, &net.UDPAddr{IP: net.ParseIP(a2), Port: 25})
			if err == nil {
				defer conn.Close()
				_, err = conn.Write([]byte("?"))
			}
			return err
		})
		space := networktest.OpenSpace(t, "/run/netns/"+network.RouterNamespace(l.cluster, "forwarder", far[0].ForwarderPort().Instance))
		require.Eventually(t, "the drop", func() bool { return strings.Contains(space.Run("nft", "list", "ruleset"), "packets 1 ") })
	})

	t.Run("after a standby, when the CNCI rereads its rules", func(t *testing.T) {
		for _, red.wanted.Standby = range []bool{true, false} {
			_, err := red.cnci.Apply(t.Context(), *red.wanted)
			require.NoError(t, err)
		}
		require.Eventually(t, "an answer", func() bool { return call(l.Space, "tcp "+a2+":25") == "red-2 "+client })
	})

	t.Run("without a backend", func(t *testing.T) {
		red.wanted.Services = slices.Clone(red.wanted.Services)
		red.wanted.Services[0].Backends = nil
		red.configure()
		want(l.Space, a2+":25", refusal)
		if got := exchange(early, nil); got != refusal {
			t.Errorf("an earlier flow gets %q", got)
		}
	})

	t.Run("withdrawal", func(t *testing.T) {
		red.serveOnIngress(25, mail)
		f2.Apply(t.Context(), far[1:])
		want(l.Space, a2+":25", refusal)
		want(l.Space, a2+":35", "blue-2 "+client)
		red.wanted.Forwarders = red.wanted.Forwarders[:1]
		red.configure()
		red.instance(253) // it reaches the gateway with the link's former address
		want(l.Space, a1+":25", "red-2 "+client)
		require.NoError(t, m2.launch().Ingress().Remove(t.Context()))
		if left := m2.remains(); strings.Contains(left, "dnat to") || strings.Contains(left, "\ncw") {
			t.Errorf("the machine still has\n%s", left)
		}
	})
}
