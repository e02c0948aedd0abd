package container_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// ownAddresses is a script that prints the container's addresses according to hostname -i and
// /etc/hosts. It prints one word if they agree.
const ownAddresses = `{ hostname -i; grep "$(hostname)" /etc/hosts | cut -f1; } | sort -u; `

// lookUp is a script that prints the address of a name, from the server in /etc/resolv.conf.
func lookUp(name string) string {
	return fmt.Sprintf("nslookup -type=a %s. | grep -o '192.0.2.*'; ", name)
}

// serveDNS moves the far end of an instance's port into a new namespace with DNS servers. Each has
// an address and one name, which resolves to 192.0.2.7, and refuses other names.
func serveDNS(t *testing.T, instance driver.Instance, servers map[string]string) {
	t.Helper()
	space, err := netns.New()
	require.NoError(t, err)
	t.Cleanup(func() { space.Close() })
	peer, err := netlink.LinkByName(peerName(instance.Network.Port))
	require.NoError(t, err)
	require.NoError(t, netlink.LinkSetNsFd(peer, int(space.Fd())))
	for address, name := range servers {
		answer := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			reply := new(dns.Msg).SetRcode(query, dns.RcodeRefused)
			if query.Question[0].Name == name {
				header := dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET}
				reply.Rcode, reply.Answer = dns.RcodeSuccess, []dns.RR{&dns.A{Hdr: header, A: net.IPv4(192, 0, 2, 7)}}
			}
			w.WriteMsg(reply)
		})
		udp, tcp := &dns.Server{Handler: answer}, &dns.Server{Handler: answer}
		require.NoError(t, netns.Inside(space, func() error {
			link, err := netlink.LinkByName(peer.Attrs().Name)
			if err == nil {
				err = netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP(address), Mask: net.CIDRMask(24, 32)}})
			}
			if err == nil {
				err = netlink.LinkSetUp(link)
			}
			if err == nil {
				udp.PacketConn, err = net.ListenPacket("udp4", address+":53")
			}
			if err == nil {
				tcp.Listener, err = net.Listen("tcp4", address+":53")
			}
			return err
		}))
		t.Cleanup(func() { udp.PacketConn.Close(); tcp.Listener.Close() })
		go udp.ActivateAndServe()
		go tcp.ActivateAndServe()
	}
}

// A Compose service has no engine network, and 127.0.0.11 answers without the launcher.
func TestDockerDNS(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	c := n.changing(t, busybox)
	c.instance.Spec.DockerDNS, c.instance.Spec.User = true, "1000"
	c.instance.Spec.Capabilities = &cluster.Capabilities{Drop: []string{"ALL"}}
	c.instance.Network.Addresses = c.instance.Network.Addresses[:1]
	for generation := range 2 {
		if generation == 0 {
			c.with()
			serveDNS(t, c.instance, map[string]string{"172.16.5.1": "db."})
		} else { // on the same port
			require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
			c.instance.Generation++
			require.NoError(t, n.driver.Create(t.Context(), c.instance, nil))
			require.NoError(t, n.driver.Start(t.Context(), c.instance.ID))
		}
		n.stopPlugin()
		c.want("cat /etc/resolv.conf", "search tenant.test nameserver 127.0.0.11 options ndots:0")
		c.want(lookUp("db")+ownAddresses, "192.0.2.7 "+c.instance.Network.Addresses[0].String())
		c.want("cat /proc/sys/net/ipv4/conf/eth0/route_localnet", "0")
		var conn net.Conn
		require.NoError(t, netns.InsidePath(fmt.Sprintf("/proc/%d/ns/net", c.inspect().State.Pid), func() (err error) {
			conn, err = net.DialTimeout("tcp4", "127.0.0.11:53", patient)
			return err
		}))
		client := dns.Client{Timeout: patient}
		reply, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion("db.", dns.TypeA), &dns.Conn{Conn: conn})
		if conn.Close(); err != nil || len(reply.Answer) != 1 {
			t.Errorf("over TCP: %v, %v", reply, err)
		}
		n.stopPlugin = serve(t, n.config)
	}
	if got := n.networks(t); got != 0 {
		t.Errorf("%d engine networks", got)
	}
}
