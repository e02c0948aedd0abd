package kernel_test

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/miekg/dns"

	"github.com/ciaocloud/ciao/cluster/network/dhcp"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestPrivateRangesAreClosedOnAPointToPointLink(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	m.host.IP("addr flush dev eth0")
	m.host.IP("addr add " + l.address(1) + "/32 dev eth0")
	m.host.IP("route replace default via 192.0.2.1 dev eth0 onlink")
	m.allowed = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}
	m.leaves()
	m.start()
	one := m.tenant("red", 6201).instance(2)
	for address, open := range map[string]bool{"198.18.0.2": true, "10.9.0.1": true, "10.128.0.7": false, "100.64.0.1": false} {
		l.IP("addr add " + address + "/32 dev lo")
		m.host.Run("ping", "-c", "1", "-W", "20", address)
		if open {
			require.Eventually(t, "the tenant reaches "+address, func() bool { return one.reaches(address) })
		} else if one.reaches(address) {
			t.Errorf("the tenant reaches %s", address)
		}
	}
}

// resolver answers every query at an address of a namespace with one A record.
func resolver(t *testing.T, space *networktest.Space, address string, answer net.IP) {
	server := &dns.Server{Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.RecursionAvailable = true
		reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: query.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: answer}}
		_ = w.WriteMsg(reply)
	})}
	space.Do(func() (err error) {
		server.PacketConn, err = net.ListenPacket("udp", net.JoinHostPort(address, "53"))
		return err
	})
	t.Cleanup(func() { server.PacketConn.Close() })
	go func() { _ = server.ActivateAndServe() }()
}

func TestMachineIsItsOwnNameServer(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	m.resolvFiles = []string{filepath.Join(t.TempDir(), "resolv.conf")}
	m.leaves()
	m.start()
	red := m.tenant("red", 6301)
	one := red.instance(2)
	m.host.Run("sh", "-c", "echo 0 >/proc/sys/net/ipv6/conf/lo/disable_ipv6")
	for k, server := range []string{"127.0.0.1", "127.0.0.53", "::1", l.address(1)} {
		answer := net.IPv4(203, 0, 113, byte(k))
		resolver(t, m.host.Space, server, answer)
		require.NoError(t, os.WriteFile(m.resolvFiles[0], []byte("nameserver "+server+"\n"), 0o644))
		red.configure()
		if got := one.ask("www.example.org", dns.TypeA); !slices.Equal(got, []string{answer.String()}) {
			t.Errorf("with nameserver %s, the answer is %v", server, got)
		}
	}
	for name, query := range map[string]*dns.Msg{
		"a zone transfer": new(dns.Msg).SetAxfr("example.org."),
		"an update":       new(dns.Msg).SetUpdate("example.org."),
		"a notification":  new(dns.Msg).SetNotify("example.org."),
	} {
		var reply *dns.Msg
		red.gateway.Do(func() (err error) {
			reply, err = dns.Exchange(query, net.JoinHostPort(dhcp.RelayAddress.String(), "53"))
			return err
		})
		if len(reply.Answer) > 0 {
			t.Errorf("%s reaches the machine's resolver", name)
		}
	}
}

func TestHostWithoutIPv6HasNoAAAARecord(t *testing.T) {
	l := newLAN(t)
	m := l.machine()
	m.leaves()
	m.start()
	red := m.tenant("red", 6401)
	one := red.instance(2)
	red.wanted.Endpoints[0].Addresses = []netip.Addr{one.address}
	red.configure()
	require.Eventually(t, "the name exists, without an AAAA record", func() bool {
		return slices.Equal(one.ask("web-2", dns.TypeAAAA), []string{"NOERROR"})
	})
}
