// Package netstack terminates the network of a sandboxed guest in the host's user space (ADR 143).
//
// A [Stack] exchanges Ethernet frames with QEMU. It answers ARP, DHCP and DNS itself, and passes
// only TCP to gVisor's network stack. It opens no connection on the host: a [Gateway] decides what
// each name and each connection leads to. The addresses are those of QEMU's user network.
package netstack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/link/channel"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

const (
	// MTU is large, because the cost of a transfer is mostly for each frame.
	MTU = 65520

	maxFrame   = header.EthernetMinimumSize + MTU
	maxWaiting = 1024 // packets for the guest
	nic        = 1
)

var (
	subnet     = netip.MustParsePrefix("10.0.2.0/24")
	router     = netip.MustParseAddr("10.0.2.2")
	nameServer = netip.MustParseAddr("10.0.2.3")
	guest      = netip.MustParseAddr("10.0.2.15")
	broadcast  = netip.MustParseAddr("255.255.255.255")
)

// A Gateway is the guest's only way out. Its methods are called concurrently.
type Gateway interface {
	// Resolve returns the address of a name, or false if the guest may not know the name.
	Resolve(name string) (netip.Addr, bool)
	// Unresolved reports a name whose address the guest has asked for in vain.
	Unresolved(name string)
	// Connect serves a TCP connection until it ends, or ctx does. The connection is refused unless
	// Connect calls accept.
	Connect(ctx context.Context, to netip.AddrPort, accept func() (net.Conn, error))
	// Rejected reports a packet or a connection that the stack has refused by itself. The port is 0
	// if the protocol has none.
	Rejected(to netip.AddrPort, why string)
}

// A Stack is the network of one guest.
type Stack struct {
	hostname string
	gateway  Gateway
	guestMAC atomic.Value // tcpip.LinkAddress
	tcp      *stack.Stack
	link     *channel.Endpoint

	outgoing, incoming chan struct{}   // a slot for each connection
	ctx                context.Context //nolint:containedctx // gVisor's callbacks have no place for it
	cancel             context.CancelFunc

	forwards forwards
}

// New returns the network of a guest that has the given host name and network device.
func New(hostname string, mac net.HardwareAddr, gateway Gateway) (*Stack, error) {
	s := &Stack{hostname: hostname, gateway: gateway, outgoing: make(chan struct{}, maxConnections), incoming: make(chan struct{}, maxConnections)}
	s.guestMAC.Store(tcpip.LinkAddress(mac))
	s.forwards.open = map[qemu.Forward]io.Closer{}
	var err error
	if s.tcp, s.link, err = newTCP(); err != nil {
		return nil, err
	}
	// The stack stands for every address.
	if err := asError(s.tcp.SetPromiscuousMode(nic, true), s.tcp.SetSpoofing(nic, true)); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	// A request beyond the forwarder's own limit would get no answer.
	s.tcp.SetTransportProtocolHandler(tcp.ProtocolNumber, tcp.NewForwarder(s.tcp, bufferSize, 2*maxConnections, s.serveRequest).HandlePacket)
	return s, nil
}

// newTCP returns a stack with one device that carries IPv4 packets.
func newTCP() (*stack.Stack, *channel.Endpoint, error) {
	s := stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol},
	})
	link := channel.New(maxWaiting, MTU, "")
	link.LinkEPCapabilities = stack.CapabilityRXChecksumOffload // a Unix socket corrupts nothing
	s.SetRouteTable([]tcpip.Route{{Destination: header.IPv4EmptySubnet, NIC: nic}})
	errs := []tcpip.Error{s.CreateNIC(nic, link)}
	for _, option := range []tcpip.SettableTransportProtocolOption{
		&tcpip.TCPSendBufferSizeRangeOption{Min: tcp.MinBufferSize, Default: bufferSize, Max: bufferSize},
		&tcpip.TCPReceiveBufferSizeRangeOption{Min: tcp.MinBufferSize, Default: bufferSize, Max: bufferSize},
		new(tcpip.TCPSACKEnabled(true)),
		new(tcpip.TCPRecovery(0)),              // RACK would take a busy guest's late ACKs for losses
		new(tcpip.TCPTimeWaitTimeoutOption(0)), // the link neither delays nor reorders segments
	} {
		errs = append(errs, s.SetTransportProtocolOption(tcp.ProtocolNumber, option))
	}
	return s, link, asError(errs...)
}

// asError returns the first of gVisor's errors, which are not Go's.
func asError(errs ...tcpip.Error) error {
	for _, err := range errs {
		if err != nil {
			return errors.New(err.String())
		}
	}
	return nil
}

// Close ends all forwards and connections.
func (s *Stack) Close() {
	s.cancel()
	_ = s.SetForwards(nil) // only opening a port can fail
	s.tcp.Close()
}

// Serve exchanges frames with QEMU until ctx ends or QEMU is gone. It replaces the datagram socket
// at own, which QEMU sends to, and accepts frames only from the one at machine.
func (s *Stack) Serve(ctx context.Context, own, machine string) error {
	os.Remove(own) // left by a killed process
	conn, err := net.DialUnix("unixgram", &net.UnixAddr{Name: own, Net: "unixgram"}, &net.UnixAddr{Name: machine, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("connect to the guest's network device: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { conn.Close() })
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	// A frame that cannot be written is lost, as on any Ethernet.
	group.Go(func() {
		var frame []byte
		for packet := s.link.ReadContext(ctx); packet != nil; packet = s.link.ReadContext(ctx) {
			frame = s.appendFrame(frame[:0], header.IPv4ProtocolNumber, router, packet.AsSlices()...)
			packet.DecRef()
			conn.Write(frame)
		}
	})
	for frame := make([]byte, maxFrame); ; {
		n, err := conn.Read(frame)
		if err != nil {
			return err
		}
		if reply := s.receive(frame[:n]); reply != nil {
			conn.Write(reply)
		}
	}
}
