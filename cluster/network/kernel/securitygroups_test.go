package kernel_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
	"github.com/ciaocloud/ciao/internal/require"
)

var none = cluster.Rules{None: true}

func allow(rules ...cluster.Rule) cluster.Rules { return cluster.Rules{Allow: rules} }

func onePort(number uint16) cluster.PortRange { return cluster.PortRange{First: number, Last: number} }

func group(name string, inbound, outbound cluster.Rules, members ...*instance) securitygroup.Group {
	g := securitygroup.Group{Name: name, Inbound: inbound, Outbound: outbound}
	for _, i := range members {
		g.Members = append(g.Members, i.address)
	}
	return g
}

func policyOf(groups ...securitygroup.Group) securitygroup.Policy {
	return securitygroup.Policy{Groups: groups}
}

// enforce gives a policy to the tenant's CNCI and to its nodes at the sites.
func enforce(policy securitygroup.Policy, sites ...*tenant) {
	sites[0].t.Helper()
	for _, site := range sites {
		subnets := site.machine.wanted.Subnets
		subnets[slices.IndexFunc(subnets, func(s network.Subnet) bool { return s.ID == site.subnet.ID })].Policy = policy
		site.apply()
	}
	sites[0].wanted.Subnet.Policy = policy
	sites[0].configure()
}

func randomPolicy(chance *rand.Rand, instances ...*instance) (policy securitygroup.Policy) {
	peers := []string{
		"a", "a", "b", "b", "c", "absent", cluster.PeerSubnet, cluster.PeerOutside, cluster.PeerAny,
		"0.0.0.0/0", "::/0", "198.51.100.0/25", networktest.OutsideAddress, networktest.Underlay6.String(), "2001:db8::/32", privateRange.String(),
	}
	transports := []cluster.Rule{
		{}, {Protocol: cluster.TCP}, {Protocol: cluster.UDP}, {Protocol: cluster.ICMP}, {Port: onePort(7)}, {Protocol: cluster.UDP, Port: onePort(8)},
		{Port: cluster.PortRange{First: 8, Last: 300}}, {Protocol: cluster.UDP, Port: cluster.PortRange{First: 1, Last: 7}},
	}
	rules := func(inbound bool) (rules cluster.Rules) {
		if kind := chance.IntN(8); kind < 3 {
			return cluster.Rules{None: kind == 0}
		}
		for range 1 + chance.IntN(6) {
			rule := transports[chance.IntN(len(transports))]
			if rule.To = peers[chance.IntN(len(peers))]; inbound {
				rule.From, rule.To = rule.To, ""
			}
			rules.Allow = append(rules.Allow, rule)
		}
		return rules
	}
	for _, name := range []string{"a", "b", "c"} {
		members := slices.DeleteFunc(slices.Clone(instances), func(*instance) bool { return chance.IntN(2) == 0 })
		if len(members) > 0 {
			policy.Groups = append(policy.Groups, group(name, rules(true), rules(false), members...))
		}
	}
	return policy
}

// Two tenants have equal addresses, and so equal MACs, on one node, and each has its own groups.
func TestGroupsAgreeWithAllows(t *testing.T) {
	require.Slow(t)
	m1 := newMachine(t)
	m2 := m1.beside("node-2")
	red1, blue := m1.tenant("red", 8301), m1.tenant("blue", 8302)
	red2 := red1.on(m2)
	spread(red1, red2)
	reds := []*instance{red1.instance(2), red1.instance(3), red2.instance(4)}
	blues := []*instance{blue.instance(2), blue.instance(3)}
	spread(red1, red2)
	p := newProber(t)
	for _, i := range slices.Concat(reds, blues) {
		p.serve(i.Space)
	}
	p.serve(m1.host.Outside)
	p.serve(m1.host.Space)
	redWays, blueWays := append(directWays(reds), routedWays(red1, reds)...), directWays(blues)

	var redPolicy, bluePolicy securitygroup.Policy // without groups, every way works
	for seed := range uint64(13) {
		p.check(fmt.Sprint("red, round ", seed), redPolicy, redWays)
		p.check(fmt.Sprint("blue, round ", seed), bluePolicy, blueWays)
		if t.Failed() {
			t.Fatalf("red has %+v\nblue has %+v", redPolicy, bluePolicy)
		}
		chance := rand.New(rand.NewPCG(seed, 83))
		redPolicy, bluePolicy = randomPolicy(chance, reds...), randomPolicy(chance, blues...)
		enforce(redPolicy, red1, red2)
		enforce(bluePolicy, blue)
	}
	if t.Logf("%d passed, %d refused", p.passed, p.refused); min(p.passed, p.refused) < (p.passed+p.refused)/4 {
		t.Error("the groups hardly differ")
	}
}

func directWays(instances []*instance) (ways []way) {
	for _, from := range instances {
		for _, to := range instances {
			for _, address := range []netip.Addr{to.address, to.address6, network.LinkLocalOf(to.mac)} {
				if from != to {
					ways = append(ways, way{space: from.Space, from: from.end(), to: to.end(), dial: address})
				}
			}
		}
	}
	return ways
}

// routedWays gives the first instance external addresses, the second a service, and the third
// published ports.
func routedWays(t *tenant, instances []*instance) (ways []way) {
	const published = 8000
	external4, external6 := netip.MustParseAddr("198.51.100.20"), cluster.HostAddress(networktest.Underlay6, 0x120)
	t.wanted.Mappings = []network.Mapping{{External: external4, Internal: instances[0].address}, {External: external6, Internal: instances[0].address6}}
	t.wanted.Services = []network.Service{{Name: "web", Address: netip.MustParseAddr(virtual), Backends: []netip.Addr{instances[1].address}}}
	for _, port := range probedPorts {
		ports := &t.wanted.Endpoints[2].Ports
		*ports = append(*ports, network.EndpointPort{Published: published + port, Port: port}, network.EndpointPort{Published: published + port, Port: port, UDP: true})
	}
	require.Eventually(t.t, "IPv6 to the outside", func() bool {
		t.configure()
		return instances[1].reaches(networktest.OutsideAddress6)
	})
	outside := func(address netip.Addr) securitygroup.End { return securitygroup.End{Address: address, Outside: true} }
	entrances := []way{
		{to: instances[0].end(), dial: external4},
		{to: instances[0].end(), dial: external6},
		{to: instances[2].end(), dial: t.underlay, offset: published},
	}
	for _, w := range entrances {
		if w.space, w.from = t.host.Space, outside(networktest.HostAddress); w.dial.Is6() {
			w.from = outside(networktest.HostAddress6)
		}
		ways = append(ways, w)
	}
	entrances = append(entrances, way{to: instances[1].end(), dial: netip.MustParseAddr(virtual)})
	for _, text := range []string{networktest.OutsideAddress, networktest.OutsideAddress6} {
		entrances = append(entrances, way{to: outside(netip.MustParseAddr(text)), dial: netip.MustParseAddr(text)})
	}
	for _, from := range instances {
		for _, w := range entrances {
			w.space, w.from = from.Space, from.end()
			ways = append(ways, w)
		}
	}
	return ways
}

func (i *instance) end() securitygroup.End { return securitygroup.End{Address: i.address} }

func TestGroupsAtPorts(t *testing.T) {
	m1 := newMachine(t)
	m2 := m1.beside("node-2")
	red1 := m1.tenant("red", 8311)
	red2 := red1.on(m2)
	spread(red1, red2)
	app, other, db := red1.backend(2), red1.backend(3), red2.backend(4)
	spread(red1, red2)
	closed := policyOf(group("closed", none, none, db))
	dbForApp := policyOf(group("app", cluster.Rules{}, cluster.Rules{}, app), group("db", allow(cluster.Rule{From: "app"}), none, db))
	// An echo reply always passes, so one that follows a frame shows that the frame was dropped.
	passes := func(t *testing.T, from, to *instance, frame func(mark string) []byte) bool {
		out, in := networktest.Listen(t, from.Space, "eth0"), networktest.Listen(t, to.Space, "eth0")
		out.Send(frame("the frame"))
		out.Send(ethernet(to.mac, from.mac, unix.ETH_P_IP, ipv4(from, to, unix.IPPROTO_ICMP, 0, "\x00\x00\x00\x00\x00\x00\x00\x00the control")))
		return in.SeesBefore("the control", "the frame")
	}
	direct := func(from, to *instance, source uint16) func(string) []byte {
		return func(mark string) []byte {
			return ethernet(to.mac, from.mac, unix.ETH_P_IP, udp(from.address, to.address, source, 9, []byte(mark)))
		}
	}

	t.Run("changes keep open connections and other ports", func(t *testing.T) {
		open, err := dialFrom(app.Space, "tcp 172.16.0.4:7")
		require.NoError(t, err)
		defer open.Close()
		table := func() string { return m1.space().Run("sh", "-c", "nft -a list table bridge ciao | head -1") }
		before := table()
		for _, policy := range []securitygroup.Policy{closed, dbForApp, {}, closed} {
			enforce(policy, red1, red2)
			if got := exchange(open, nil); got != "red-4 172.16.0.2" {
				t.Errorf("the open connection gets %q", got)
			}
			wantAnswers(t, app.Space, "udp 172.16.0.3:7", "red-3 172.16.0.2")
		}
		if after := table(); after != before {
			t.Errorf("the table was replaced: %s, then %s", before, after)
		}
	})
	t.Run("a restarted launcher rewrites nothing", func(t *testing.T) {
		longest := strings.Repeat("g", 63) // a rule's text must fit the kernel's 256 bytes
		enforce(policyOf(group(longest, allow(cluster.Rule{From: longest, Port: cluster.PortRange{First: 10000, Last: 20000}}), none, app, db)), red1, red2)
		rules := func() string {
			return m2.space().Run("nft", "--handle", "--stateless", "--terse", "list", "table", "bridge", "ciao")
		}
		before := rules()
		m2.node = m2.launch()
		if m2.apply(); rules() != before {
			t.Errorf("the rules were\n%s\nand are\n%s", before, rules())
		}
	})
	t.Run("a failed change leaves the old rules", func(t *testing.T) {
		enforce(closed, red1, red2)
		for _, m := range []*machine{m1, m2} {
			// The kernel refuses to delete a chain in use, and this use is newer than the node's
			// image.
			m.space().Run("nft", "add chain bridge ciao foreign; add rule bridge ciao foreign jump "+network.BridgeName(red1.subnet.ID)+"_inbound_closed")
			m.wanted.Subnets[0].Policy = dbForApp
			if _, err := m.node.Apply(t.Context(), m.wanted); err == nil {
				t.Fatal("the change succeeded")
			}
		}
		if passes(t, app, db, direct(app, db, 1001)) {
			t.Error("the port is open")
		}
		enforce(dbForApp, red1, red2)
		if !passes(t, app, db, direct(app, db, 1001)) {
			t.Error("the next attempt did not open the port")
		}
	})
	t.Run("the gateway, DHCP and ingress links pass", func(t *testing.T) {
		policy := closed
		policy.Ingress = []netip.Addr{other.address}
		enforce(policy, red1, red2)
		wantAnswers(t, red1.gateway, "tcp 172.16.0.4:7", "red-4 172.16.0.1")
		db.IP("neigh flush all")
		wantAnswers(t, other.Space, "tcp 172.16.0.4:7", "red-4 172.16.0.3")
		if !db.reaches(red1.subnet.Gateway6.String()) {
			t.Error("neighbour discovery fails")
		}
		gateway := networktest.Listen(t, red1.gateway, network.SubnetLink)
		request := func(mark string) []byte {
			return ethernet(broadcast, db.mac, unix.ETH_P_IP, udp(netip.IPv4Unspecified(), netip.MustParseAddr("255.255.255.255"), 68, 67, []byte(mark)))
		}
		if passes(t, db, app, request) || !gateway.Sees("the frame", networktest.Arrival) {
			t.Error("a DHCP request must reach the gateway, and no instance")
		}
	})
	t.Run("broadcasts count as subnet, and each port judges its copy", func(t *testing.T) {
		all := func(mark string) []byte { return announcement(app, mark) }
		enforce(policyOf(group("app", cluster.Rules{}, allow(cluster.Rule{To: "peers"}), app), group("peers", cluster.Rules{}, cluster.Rules{}, other, db)), red1, red2)
		if passes(t, app, other, all) || passes(t, app, db, all) {
			t.Error("a rule for a group passes a broadcast")
		}
		enforce(policyOf(group("app", cluster.Rules{}, allow(cluster.Rule{To: cluster.PeerSubnet}), app), closed.Groups[0]), red1, red2)
		if !passes(t, app, other, all) || passes(t, app, db, all) {
			t.Error("a broadcast must reach the open port, and not the closed one")
		}
	})
	t.Run("other protocols need a rule without a protocol", func(t *testing.T) {
		gre := func(mark string) []byte {
			return ethernet(db.mac, app.mac, unix.ETH_P_IP, ipv4(app, db, unix.IPPROTO_GRE, 0, mark))
		}
		enforce(policyOf(group("db", allow(cluster.Rule{From: cluster.PeerAny, Protocol: cluster.UDP}), none, db)), red1, red2)
		before := passes(t, app, db, gre)
		if enforce(dbForApp, red1, red2); before || !passes(t, app, db, gre) {
			t.Errorf("GRE passes a rule for UDP: %t; or it does not pass a rule for all", before)
		}
	})
	t.Run("a fragment cannot carry TCP's flags", func(t *testing.T) {
		enforce(dbForApp, red1, red2)
		if passes(t, app, db, func(mark string) []byte {
			return ethernet(db.mac, app.mac, unix.ETH_P_IP, ipv4(app, db, unix.IPPROTO_TCP, 1, mark))
		}) {
			t.Error("it passes")
		}
		if passes(t, app, db, func(mark string) []byte {
			return ethernet(db.mac, app.mac, unix.ETH_P_IPV6, ip6(app.address6, db.address6, unix.IPPROTO_FRAGMENT, fragment6(unix.IPPROTO_UDP, 8, []byte(mark))))
		}) {
			t.Error("it passes by IPv6 if it claims to be UDP")
		}
	})
	t.Run("the CNCI judges and counts what is sent to its MAC for a neighbour", func(t *testing.T) {
		enforce(closed, red1, red2)
		app.IP("route add 172.16.0.4 via 172.16.0.1")
		defer app.IP("route del 172.16.0.4")
		wantAnswers(t, app.Space, "tcp 172.16.0.4:7", refusal)
		if counters, err := red1.cnci.Counters(t.Context()); err != nil || counters[network.GroupInbound] == 0 {
			t.Errorf("the CNCI counts %v, %v", counters, err)
		}
	})
	t.Run("an address's next holder inherits nothing, even if a node is behind", func(t *testing.T) {
		enforce(dbForApp, red1, red2)
		if !passes(t, app, db, direct(app, db, 1002)) {
			t.Fatal("the member is refused")
		}
		m1.wanted.Ports = slices.DeleteFunc(m1.wanted.Ports, func(p network.Port) bool { return p.Instance == app.id })
		red1.wanted.Endpoints = slices.DeleteFunc(red1.wanted.Endpoints, func(e network.Endpoint) bool { return e.MAC == app.mac })
		enforce(policyOf(dbForApp.Groups[1]), red1)
		red1.name = "heir"
		heir := red1.instance(2)
		if passes(t, heir, db, direct(heir, db, 1002)) || passes(t, heir, db, direct(heir, db, 1003)) {
			t.Error("it has the flow or the membership of the former holder")
		}
		if counters, err := m1.node.Counters(t.Context()); err != nil || counters[network.GroupInbound] < 2 {
			t.Errorf("the node counts %v, %v", counters, err)
		}
	})
}

// ipv4 is a packet of any protocol. offset is that of a fragment, in units of eight bytes.
func ipv4(from, to *instance, protocol, offset byte, body string) []byte {
	header := slices.Concat([]byte{0x45, 0, 0, byte(20 + len(body)), 0, 1, 0, offset, 64, protocol, 0, 0}, from.address.AsSlice(), to.address.AsSlice())
	sum := checksum(header)
	header[10], header[11] = byte(sum>>8), byte(sum)
	return append(header, body...)
}

func TestConfinedInstancesResolveOnlyTheSubnet(t *testing.T) {
	red := newMachine(t).tenant("red", 8321)
	db, job, app := red.instance(2), red.instance(3), red.instance(4)
	require.Eventually(t, "dnsmasq", func() bool { return db.ask("web-4", dns.TypeA)[0] == "172.16.0.4" })
	keptUDP, keptTCP := db.dialDNS("udp", red.subnet.Gateway), db.dialDNS("tcp", red.subnet.Gateway6)
	if got := lookUp(keptUDP, "host.test", dns.TypeA) + " " + lookUp(keptTCP, "host.test", dns.TypeA); got != "192.0.2.7 192.0.2.7" {
		t.Fatalf("without groups: %s", got)
	}
	red.wanted.Services = []network.Service{{Name: "web", Address: netip.MustParseAddr(virtual)}}
	red.wanted.Projects = []network.Project{{
		{Address: netip.MustParseAddr(virtual), Aliases: []string{"api.host.test"}},
		{Instances: []netip.Addr{job.address}, OwnDNS: []netip.Addr{job.address}},
	}}
	enforce(policyOf(
		group("inside", cluster.Rules{}, allow(cluster.Rule{To: cluster.PeerSubnet}), db, job, app),
		group("updates", cluster.Rules{}, allow(cluster.Rule{To: "192.0.2.7", Port: onePort(443)}), app),
	), red)
	defer func() { red.cnci.StopAliases() }()
	if udp, tcp := lookUp(keptUDP, "host.test", dns.TypeA), lookUp(keptTCP, "host.test", dns.TypeA); udp != "NXDOMAIN" || tcp == "192.0.2.7" {
		t.Errorf("sockets from before get %s and %s", udp, tcp)
	}

	for _, c := range []struct {
		from *instance
		name string
		kind uint16
		want string
	}{
		{db, "web-4", dns.TypeA, "172.16.0.4"},
		{db, "WEB-4.red.ciao", dns.TypeAAAA, app.address6.String()},
		{db, "web", dns.TypeA, virtual},
		{db, "web", dns.TypeAAAA, "NOERROR"},
		{db, "4.0.16.172.in-addr.arpa", dns.TypePTR, "web-4.red.ciao."},
		{db, "host.test", dns.TypeA, "NXDOMAIN"},
		{db, "secret", dns.TypeTXT, "NXDOMAIN"},
		{db, "7.2.0.192.in-addr.arpa", dns.TypePTR, "NXDOMAIN"},
		{job, "api.host.test", dns.TypeA, virtual},
		{job, "host.test", dns.TypeA, "REFUSED"},
		{job, "nobody.red.ciao", dns.TypeA, "NXDOMAIN"},
		{app, "host.test", dns.TypeA, "192.0.2.7"},
	} {
		for _, server := range []netip.Addr{red.subnet.Gateway, red.subnet.Gateway6} {
			for _, transport := range []string{"udp", "tcp"} {
				conn := c.from.dialDNS(transport, server)
				if got := lookUp(conn, c.name, c.kind); got != c.want {
					t.Errorf("%s asks %s by %s for %s %s: got %s, want %s", c.from.id, server, transport, c.name, dns.TypeToString[c.kind], got, c.want)
				}
				conn.Close()
			}
		}
	}

	t.Run("a link-local address does not reach dnsmasq", func(t *testing.T) {
		connects := func(i *instance) bool {
			dialer := net.Dialer{Timeout: networktest.Arrival, LocalAddr: &net.TCPAddr{IP: network.LinkLocalOf(i.mac).AsSlice()}}
			dialer.Control = func(_, _ string, raw syscall.RawConn) (err error) { // Go's cache of zones ignores namespaces
				raw.Control(func(socket uintptr) { err = unix.BindToDevice(int(socket), "eth0") })
				return err
			}
			var conn net.Conn
			i.Do(func() error {
				conn, _ = dialer.Dial("tcp6", netip.AddrPortFrom(red.subnet.Gateway6, network.DNSPort).String())
				return nil
			})
			return conn != nil && conn.Close() == nil
		}
		if open, confined := connects(app), connects(db); !open || confined {
			t.Errorf("the open instance connects: %t; the confined one: %t", open, confined)
		}
	})
	t.Run("dnsmasq does not answer while the agent is away", func(t *testing.T) {
		red.cnci.StopAliases()
		conn := db.dialDNS("udp", red.subnet.Gateway)
		require.NoError(t, conn.WriteMsg(new(dns.Msg).SetQuestion("host.test.", dns.TypeA)))
		lookUp(app.dialDNS("udp", red.subnet.Gateway), "host.test", dns.TypeA) // dnsmasq answers in order
		conn.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
		if reply, err := conn.ReadMsg(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the query ends with %v, %v", reply, err)
		}
		if _, err := dialFrom(db.Space, "tcp "+net.JoinHostPort(red.subnet.Gateway6.String(), "53")); err == nil {
			t.Error("a server accepts TCP")
		}
		red.cnci = red.agent()
		red.configure()
		if got := lookUp(conn, "host.test", dns.TypeA); got != "NXDOMAIN" {
			t.Errorf("the next agent answers %s", got)
		}
	})
}
