package dhcp

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// Lease is an address that a DHCP server has lent to a link (RFC 2131).
type Lease struct {
	Address netip.Prefix
	Router  netip.Addr // invalid if there is none
	Servers []netip.Addr
	Length  time.Duration
	Since   time.Time

	lease *nclient4.Lease
}

// Client asks the DHCP servers of one link. Its methods are called one at a time.
type Client struct {
	// Link is the name of the link and MAC its address.
	Link string
	MAC  net.HardwareAddr
	// Inside runs a function in the link's namespace. Sockets that the function opens stay there.
	Inside func(func() error) error
}

// tryLimit bounds the wait for the first answer, and doubles with each try.
const tryLimit = time.Second

// How often a request is sent. Before a server offers a new address, it may ping that for three
// seconds, as dnsmasq does.
const (
	acquireTries = 3
	renewTries   = 2
)

// Acquire gets a lease. It asks for the address want, which may be invalid.
func (c *Client) Acquire(ctx context.Context, want netip.Addr) (Lease, error) {
	conn, err := c.open(acquireTries)
	if err != nil {
		return Lease{}, err
	}
	defer conn.Close()
	var modifiers []dhcpv4.Modifier
	if want.Is4() {
		modifiers = append(modifiers, dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(want.AsSlice())))
	}
	since := time.Now()
	offer, err := conn.DiscoverOffer(ctx, modifiers...)
	if err != nil {
		return Lease{}, fmt.Errorf("no DHCP server answers on %s: %w: %w", c.Link, cluster.ErrUnavailable, err)
	}
	lease, err := conn.RequestFromOffer(ctx, offer)
	if err != nil {
		return Lease{}, fmt.Errorf("the DHCP server on %s withdrew its offer: %w: %w", c.Link, cluster.ErrUnavailable, err)
	}
	return read(lease, since)
}

// Renew extends a lease.
func (c *Client) Renew(ctx context.Context, old Lease) (Lease, error) {
	conn, err := c.open(renewTries)
	if err != nil {
		return Lease{}, err
	}
	defer conn.Close()
	since := time.Now()
	lease, err := conn.Renew(ctx, old.lease)
	if err != nil {
		return Lease{}, fmt.Errorf("renew the lease of %s: %w: %w", old.Address, cluster.ErrUnavailable, err)
	}
	return read(lease, since)
}

// Release gives the address back; the server does not answer. The message comes from the address
// itself and goes only to the server (RFC 2131 §4.4.4), because a server's kernel drops unicast
// messages without a source. It is sent without ARP, because the link may disappear before an
// answer comes.
func (c *Client) Release(lease Lease) error {
	raw, err := c.raw()
	if err != nil {
		return err
	}
	conn := nclient4.NewBroadcastUDPConn(raw, &net.UDPAddr{IP: lease.Address.Addr().AsSlice(), Port: nclient4.ClientPort})
	defer conn.Close()
	message, err := dhcpv4.NewReleaseFromACK(lease.lease.ACK)
	if err == nil {
		_, err = conn.WriteTo(message.ToBytes(), &net.UDPAddr{IP: lease.lease.ACK.ServerIdentifier(), Port: nclient4.ServerPort})
	}
	return cluster.Wrap(err, "release the lease of %s", lease.Address)
}

// open opens a socket for requests. The link may have no address yet, or may be losing it.
func (c *Client) open(tries int) (*nclient4.Client, error) {
	raw, err := c.raw()
	if err != nil {
		return nil, err
	}
	unbound := nclient4.NewBroadcastUDPConn(raw, &net.UDPAddr{Port: nclient4.ClientPort})
	conn, err := nclient4.NewWithConn(unbound, c.MAC, nclient4.WithTimeout(tryLimit), nclient4.WithRetry(tries))
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("open a DHCP socket on %s: %w", c.Link, err)
	}
	return conn, nil
}

// raw opens a socket for IPv4 packets on the link, whatever addresses the link has.
func (c *Client) raw() (raw net.PacketConn, err error) {
	err = c.Inside(func() error {
		link, err := net.InterfaceByName(c.Link)
		if err == nil {
			raw, err = packet.Listen(link, packet.Datagram, unix.ETH_P_IP, nil)
		}
		return err
	})
	return raw, cluster.Wrap(err, "open a DHCP socket on %s", c.Link)
}

func read(lease *nclient4.Lease, since time.Time) (Lease, error) {
	ack := lease.ACK
	address, ok := netip.AddrFromSlice(ack.YourIPAddr.To4())
	mask := ack.SubnetMask()
	if !ok || mask == nil || address.IsUnspecified() {
		return Lease{}, fmt.Errorf("the DHCP server sent no address or no netmask: %w", cluster.ErrUnavailable)
	}
	bits, _ := mask.Size()
	read := Lease{Address: netip.PrefixFrom(address, bits), Length: ack.IPAddressLeaseTime(time.Hour), Since: since, lease: lease}
	if routers := ack.Router(); len(routers) > 0 {
		read.Router, _ = netip.AddrFromSlice(routers[0].To4())
	}
	for _, ip := range ack.DNS() {
		if server, ok := netip.AddrFromSlice(ip.To4()); ok {
			read.Servers = append(read.Servers, server)
		}
	}
	return read, nil
}
