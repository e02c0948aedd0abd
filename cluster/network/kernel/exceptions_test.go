package kernel_test

import (
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// echoes reports whether a datagram comes back.
func echoes(from *networktest.Space, address, port string) bool {
	var conn net.Conn
	from.Do(func() (err error) {
		conn, err = net.Dial("udp4", net.JoinHostPort(address, port))
		return err
	})
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write([]byte("ping"))
	_, err := conn.Read(make([]byte, 8))
	return err == nil
}

// The first machine's link to the LAN is a bridge, which the machine's own rules close as well.
func TestExceptionsOpenOnlyPublishedPorts(t *testing.T) {
	l := newLAN(t)
	m1, m2 := l.machine(), l.machine()
	a1, a2 := l.address(1), l.address(2)
	for _, command := range []string{
		"addr flush dev eth0", "link set eth0 down", "link set eth0 name port0 up", "link add eth0 address 02:00:00:00:02:01 up type bridge",
		"link set port0 master eth0", "addr add " + a1 + "/24 dev eth0", "route add default via 192.0.2.1",
	} {
		m1.host.IP(command)
	}
	for _, m := range l.machines {
		require.NoError(t, kernel.NewWayOut(kernel.WayOutConfig{
			Cluster: m.cluster, Host: m.host.Path(), State: filepath.Join(t.TempDir(), "before.json"), Exceptions: &kernel.SharedAddress{Link: "eth0"},
		}).Apply(t.Context()))
		m.start()
	}
	near, other, far := m1.tenant("near", 6501), m1.tenant("other", 6502), m2.tenant("far", 6503)
	client, neighbour, stranger, server := near.instance(2), near.instance(3), other.instance(2), far.instance(2)
	for _, i := range []*instance{neighbour, server} {
		i.serve()
		defer i.echo("53").Close()
	}
	published := []network.EndpointPort{
		{Published: 8080, Port: 80}, {Published: 16005, Port: 80}, {Published: 5353, Port: 53, UDP: true}, {Published: 8080, Port: 53, UDP: true},
	}
	near.wanted.Endpoints[1].Ports, far.wanted.Endpoints[0].Ports = published, published
	far.configure()
	for address, space := range map[string]*networktest.Space{a1: m1.host.Space, a2: m2.host.Space, "192.0.2.1": l.Space} {
		space.Start("busybox", "nc", "-ll", "-p", "5432", "-e", "echo", "database")
		require.Eventually(t, "a database at "+address, func() bool { return asks(l.Space, address, "5432") != "" })
	}
	to := func(address string, port uint16, udp bool) network.Destination {
		return network.Destination{Address: netip.MustParseAddr(address), Port: network.MachinePort{Number: port, UDP: udp}}
	}
	near.wanted.Blocked = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}
	near.wanted.Exceptions = &network.Exceptions{Destinations: []network.Destination{
		to(a2, 8080, false), to(a2, 16005, false), to(a2, 5353, true), to(a1, 5432, false), to("192.0.2.1", 5432, false),
	}}
	near.configure()

	for what, works := range map[string]func() bool{
		"a named port":           func() bool { return asks(client.Space, a2, "8080") == server.id },
		"a chosen port":          func() bool { return asks(client.Space, a2, "16005") == server.id },
		"UDP":                    func() bool { return echoes(client.Space, a2, "5353") },
		"its own machine":        func() bool { return asks(client.Space, a1, "8080") == neighbour.id },
		"UDP on its own machine": func() bool { return echoes(client.Space, a1, "5353") },
		"its own port":           func() bool { return asks(neighbour.Space, a1, "16005") == neighbour.id },
		"UDP from the LAN":       func() bool { return echoes(l.Space, a2, "8080") },
	} {
		require.Eventually(t, what, works)
	}

	near.wanted.Exceptions.Destinations[1] = to(a2, 16006, false)
	near.configure()
	var probes sync.WaitGroup // each waits for its time-out
	for what, open := range map[string]func() bool{
		"a port that was withdrawn":     func() bool { return asks(client.Space, a2, "16005") != "" },
		"the other protocol":            func() bool { return echoes(client.Space, a2, "8080") },
		"a program of another machine":  func() bool { return asks(client.Space, a2, "5432") != "" },
		"a program of its own machine":  func() bool { return asks(client.Space, a1, "5432") != "" },
		"what the operator has blocked": func() bool { return asks(client.Space, "192.0.2.1", "5432") != "" },
		"ping":                          func() bool { return client.reaches(a2) },
		"another tenant's way there":    func() bool { return asks(stranger.Space, a2, "8080") != "" },
		"another tenant's hairpin":      func() bool { return asks(stranger.Space, a1, "8080") != "" },
	} {
		probes.Go(func() {
			if open() {
				t.Errorf("%s is open", what)
			}
		})
	}
	probes.Wait()
}

func TestCNCIsOfOneMachineReachEachOthersPublishedPorts(t *testing.T) {
	l := newLAN(t)
	m, address := l.machine(), l.address(1)
	require.NoError(t, kernel.NewWayOut(kernel.WayOutConfig{
		Cluster: m.cluster, Host: m.host.Path(), State: filepath.Join(t.TempDir(), "before.json"), Exceptions: &kernel.SharedAddress{Link: "eth0"},
	}).Apply(t.Context()))
	m.start()
	near, far := m.tenant("near", 6511), m.tenant("far", 6512)
	client, server := near.instance(2), far.instance(2)
	server.serve()
	defer server.echo("53").Close()
	far.wanted.Endpoints[0].Ports = []network.EndpointPort{{Published: 8080, Port: 80}, {Published: 5353, Port: 53, UDP: true}}
	far.configure()
	m.host.Start("busybox", "nc", "-ll", "-p", "5432", "-e", "echo", "database")
	require.Eventually(t, "a database on the machine", func() bool { return asks(l.Space, address, "5432") != "" })
	machine := network.WayOutRange.Addr().Next()
	sibling := machine.Next().Next() // the second CNCI
	near.wanted.Exceptions = &network.Exceptions{Siblings: []network.Destination{
		{Address: sibling, Port: network.MachinePort{Number: 8080}},
		{Address: sibling, Port: network.MachinePort{Number: 5353, UDP: true}},
		{Address: sibling, Port: network.MachinePort{Number: 80}},
		{Address: machine, Port: network.MachinePort{Number: 5432}},
	}}
	near.configure()
	require.Eventually(t, "TCP", func() bool { return asks(client.Space, address, "8080") == server.id })
	require.Eventually(t, "UDP", func() bool { return echoes(client.Space, address, "5353") })
	var probes sync.WaitGroup // each waits for its time-out
	for _, port := range []string{"80", "5432"} {
		probes.Go(func() {
			if asks(client.Space, address, port) != "" {
				t.Errorf("port %s is open, although it is not published", port)
			}
		})
	}
	probes.Wait()
}
