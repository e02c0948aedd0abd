package acmetest

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"

	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/require"
)

// The tests of package acme cover a CA on loopback.
func TestInANamespace(t *testing.T) {
	require.Root(t)
	namespace, err := netns.New()
	require.NoError(t, err)
	t.Cleanup(func() { _ = namespace.Close() })
	require.NoError(t, netns.Inside(namespace, func() error { return netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}) }))
	address := netip.MustParseAddr("127.0.0.9")
	ca := Start(t, Options{Namespace: namespace, Listen: address, Address: address, DNS: "127.0.0.9:53"})

	directory, err := ca.call(strings.TrimSuffix(strings.TrimPrefix(ca.Directory, "https://"), "/dir"), "GET", "/dir", "")
	if err != nil || !strings.Contains(directory, strings.TrimSuffix(ca.Directory, "/dir")+NewOrderPath) {
		t.Errorf("the directory is %s, %v", directory, err)
	}
	var conn net.Conn
	require.NoError(t, ca.inside(func() (err error) {
		conn, err = net.Dial("udp", "127.0.0.9:53")
		return err
	}))
	defer conn.Close()
	reply, _, err := (&dns.Client{Timeout: time.Minute}).ExchangeWithConn(new(dns.Msg).SetQuestion("shop.test.", dns.TypeA), &dns.Conn{Conn: conn})
	if err != nil || len(reply.Answer) != 1 || reply.Answer[0].(*dns.A).A.String() != address.String() {
		t.Errorf("the zone answers %v, %v", reply, err)
	}
}
