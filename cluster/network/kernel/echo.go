package kernel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// echoLimit is how long one answer may take. The other machine's kernel sends it, however busy its
// processes are.
const echoLimit = 500 * time.Millisecond

// echoHeader is VXLAN's header for the key zero (RFC 7348, section 5).
var echoHeader = []byte{0x08, 0, 0, 0, 0, 0, 0, 0}

// Echo implements network.Machine. The question is an ARP probe for network.EchoAddress, as long as
// the longest frame of a tenant. The answer arrives at this machine's own port for tunnels, so it
// proves both directions.
func (n *Node) Echo(ctx context.Context, other netip.Addr) error {
	if err := enter(ctx, n.gate); err != nil {
		return err
	}
	facts := n.facts
	leave(n.gate)
	if other == facts.Underlay {
		return nil
	}
	namespace, err := netns.Open(n.Namespace())
	if err != nil {
		return err
	}
	defer namespace.Close()
	answers, mac, err := listen(namespace, network.EchoLink, arp)
	if err != nil {
		return err
	}
	defer answers.Close()
	var out *net.UDPConn
	if err := netns.InsidePath(n.config.Host, func() (err error) {
		out, err = net.ListenUDP("udp4", &net.UDPAddr{IP: facts.Underlay.AsSlice()})
		return err
	}); err != nil {
		return network.Unavailable("open a socket for an echo", err)
	}
	defer out.Close()
	ask := func(padding int) error {
		question := slices.Concat(echoHeader, arpRequest(mac, netip.IPv4Unspecified(), network.EchoAddress), make([]byte, padding))
		if _, err := out.WriteToUDPAddrPort(question, netip.AddrPortFrom(other, network.VXLANPort)); err != nil {
			return fmt.Errorf("%w: %w", network.ErrClosed, err) // this machine's own firewall or routes
		}
		return awaitEcho(answers, mac)
	}
	if err = ask(max(0, facts.MTU-arpLength)); errors.Is(err, network.ErrClosed) && ask(0) == nil {
		return fmt.Errorf("%w (%d bytes)", network.ErrNarrow, facts.MTU+network.Overhead)
	}
	return err
}

// awaitEcho waits for a frame to the MAC. Other machines' questions are broadcasts.
func awaitEcho(answers *packet.Conn, mac net.HardwareAddr) error {
	err := answers.SetReadDeadline(time.Now().Add(echoLimit))
	for to := make(net.HardwareAddr, len(mac)); err == nil && !slices.Equal(to, mac); {
		_, _, err = answers.ReadFrom(to)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return network.ErrClosed
	}
	return err
}

// Condition implements network.Machine.
func (n *Node) Condition() (found network.Condition, err error) {
	machine, err := openMachine(n.config.Host)
	if err != nil {
		return found, err
	}
	defer machine.close()
	if link, err := machine.links.LinkByName(n.config.Parent); err == nil {
		if err := network.CheckMTU(n.config.Parent, link.Attrs().MTU, n.config.MTU); err != nil {
			found.Problem = network.NoTunnels + err.Error()
		}
	}
	addresses, err := repeatDump(func() ([]netlink.Addr, error) { return machine.links.AddrList(nil, unix.AF_UNSPEC) })
	for _, address := range addresses {
		if ip := prefixOf(address).Addr(); ip.IsGlobalUnicast() {
			found.Addresses = append(found.Addresses, ip)
		}
	}
	slices.SortFunc(found.Addresses, netip.Addr.Compare)
	found.Addresses = slices.Compact(found.Addresses)
	return found, network.Unavailable("list the machine's addresses", err)
}
