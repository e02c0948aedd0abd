package kernel

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Peers implements network.Tunnels.
func (n *Node) Peers() (peers []netip.Addr, mtu int) {
	n.tunnels.Lock()
	defer n.tunnels.Unlock()
	t := &n.tunnels
	if t.wanted != nil { // they are collected only after a change
		t.peers = nil
		for _, subnet := range t.wanted.Subnets {
			t.peers = append(t.peers, subnet.Peers...)
		}
		slices.SortFunc(t.peers, netip.Addr.Compare)
		t.peers = slices.DeleteFunc(slices.Clone(slices.Compact(t.peers)), func(peer netip.Addr) bool { return peer == t.facts.Underlay })
		t.wanted = nil
	}
	return t.peers, t.facts.MTU + network.Overhead
}

// Echoes implements network.Tunnels. Each echo asks from a MAC of its own, to which the answers are
// sent. They stay in the socket until the time is over, so a busy machine misses none.
func (n *Node) Echoes(ctx context.Context, echoes []network.Echo, patience time.Duration) error {
	return n.echoesVia(ctx, "", echoes, patience)
}

// echoesVia is Echoes through a link of the machine; empty leaves the choice to its routes.
func (n *Node) echoesVia(ctx context.Context, link string, echoes []network.Echo, patience time.Duration) error {
	e, err := n.openEchoes(link)
	if err != nil {
		return err
	}
	defer e.close()
	mac := slices.Clone(e.mac)
	mac[0] ^= 4 // so that it differs from the link's own, from which Echo asks
	if link != "" {
		mac[0] ^= 8 // both kinds of rounds may run at once
	}
	for k, echo := range echoes {
		mac[1] = byte(k)
		for range echo.Sent {
			_ = e.ask(mac, echo.Peer, echo.Size) // what this machine refuses to send is lost, too
		}
	}
	if err := wait.Sleep(ctx, patience); err != nil {
		return err
	}
	return drain(e.answers, func(to net.HardwareAddr) {
		if k := int(to[1]); k < len(echoes) && to[0] == mac[0] && bytes.Equal(to[2:], mac[2:]) {
			echoes[k].Answered = min(echoes[k].Answered+1, echoes[k].Sent)
		}
	})
}

// drain passes on the destinations of the frames that have arrived.
func drain(conn *packet.Conn, heard func(to net.HardwareAddr)) (err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	failure := raw.Control(func(fd uintptr) {
		for to := make(net.HardwareAddr, len(etherBroadcast)); err == nil; {
			if _, err = unix.Read(int(fd), to); err == nil { // the socket does not block
				heard(to)
			}
		}
	})
	if errors.Is(err, unix.EAGAIN) {
		return failure
	}
	return errors.Join(failure, err)
}

// echoSockets send questions through tunnels, and receive the answers.
type echoSockets struct {
	out     *net.UDPConn
	answers *packet.Conn
	mac     net.HardwareAddr // of the link for echoes
	facts   network.NodeFacts
}

// echoBuffer has room for the answers of a round, and for the questions of other machines.
const echoBuffer = 2 << 20

func (n *Node) openEchoes(link string) (e echoSockets, err error) {
	n.tunnels.Lock()
	e.facts = n.tunnels.facts
	source := n.tunnels.source
	n.tunnels.Unlock()
	var listener net.ListenConfig
	if link != "" {
		source = e.facts.Underlay
		listener.Control = func(_, _ string, raw syscall.RawConn) (err error) {
			failure := raw.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), link) })
			return errors.Join(failure, err)
		}
	}
	namespace, err := netns.Open(n.Namespace())
	if err != nil {
		return e, err
	}
	defer namespace.Close()
	if e.answers, e.mac, err = listen(namespace, network.EchoLink, arp); err != nil {
		return e, err
	}
	if raw, err := e.answers.SyscallConn(); err == nil { // the default suits all but large clusters
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, echoBuffer) })
	}
	if err := netns.InsidePath(n.config.Host, func() (err error) {
		conn, err := listener.ListenPacket(context.Background(), "udp4", (&net.UDPAddr{IP: source.AsSlice()}).String())
		e.out, _ = conn.(*net.UDPConn)
		return err
	}); err != nil {
		return e, errors.Join(network.Unavailable("open a socket for an echo", err), e.answers.Close())
	}
	return e, nil
}

func (e echoSockets) close() { _, _ = e.out.Close(), e.answers.Close() }

// echoHeader is VXLAN's header for the key zero (RFC 7348, section 5).
var echoHeader = []byte{0x08, 0, 0, 0, 0, 0, 0, 0}

// ask sends an ARP probe for network.EchoAddress, padded to an IP packet of the given size. The
// answer arrives at this machine's own port for tunnels, so it proves both directions.
func (e echoSockets) ask(from net.HardwareAddr, other netip.Addr, size int) error {
	padding := make([]byte, max(0, size-network.Overhead-arpLength))
	question := slices.Concat(echoHeader, arpRequest(from, netip.IPv4Unspecified(), network.EchoAddress), padding)
	_, err := e.out.WriteToUDPAddrPort(question, netip.AddrPortFrom(other, network.VXLANPort))
	return err
}
