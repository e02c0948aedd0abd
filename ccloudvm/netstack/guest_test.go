package netstack

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/ciaocloud/ciao/internal/require"
)

var (
	testMAC = net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}
	listed  = netip.MustParseAddr("198.18.0.1")
)

const echoPort, talkPort = 7, 19

// fakeGateway knows listed.test. Its echoPort echoes, and its talkPort sends a buffer's worth and
// closes. Nothing of these tests reaches the host's network.
type fakeGateway struct {
	mu  sync.Mutex
	log []string
}

func (*fakeGateway) Resolve(name string) (netip.Addr, bool)   { return listed, name == "listed.test" }
func (g *fakeGateway) Rejected(to netip.AddrPort, why string) { g.Unresolved(to.String() + " " + why) }

func (g *fakeGateway) Unresolved(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.log = append(g.log, name)
}

func (g *fakeGateway) logged() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.log)
}

func (*fakeGateway) Connect(_ context.Context, to netip.AddrPort, accept func() (net.Conn, error)) {
	if to.Addr() != listed || to.Port() != echoPort && to.Port() != talkPort {
		return
	}
	if conn, err := accept(); err == nil && to.Port() == echoPort {
		io.Copy(conn, conn)
	} else if err == nil {
		conn.Write(make([]byte, talkSize))
	}
}

// talkSize is more than the guest's receive buffer takes, and less than both buffers do.
const talkSize = bufferSize + bufferSize/4

func newStack(t testing.TB) (*Stack, *fakeGateway) {
	gateway := new(fakeGateway)
	s, err := New("box", testMAC, gateway)
	require.NoError(t, err)
	t.Cleanup(s.Close)
	return s, gateway
}

// fakeGuest is a second TCP stack behind a socket like QEMU's.
type fakeGuest struct {
	*testing.T
	tcp *stack.Stack
	dir string
}

func newGuest(t *testing.T) *fakeGuest {
	tcp, link, err := newTCP()
	require.NoError(t, err)
	t.Cleanup(tcp.Close)
	address := tcpip.ProtocolAddress{Protocol: header.IPv4ProtocolNumber, AddressWithPrefix: fromNetip(guest).WithPrefix()}
	require.NoError(t, asError(tcp.AddProtocolAddress(nic, address, stack.AddressProperties{})))
	g := &fakeGuest{t, tcp, t.TempDir()}
	socket, err := net.ListenPacket("unixgram", g.dir+"/q")
	require.NoError(t, err)
	t.Cleanup(func() { socket.Close() })
	go func() {
		for packet := link.ReadContext(t.Context()); packet != nil; packet = link.ReadContext(t.Context()) {
			socket.WriteTo(ethernet(header.IPv4ProtocolNumber, slices.Concat(packet.AsSlices()...)), &net.UnixAddr{Name: g.dir + "/s", Net: "unixgram"})
			packet.DecRef()
		}
	}()
	go func() {
		for frame := make([]byte, maxFrame); ; {
			n, _, err := socket.ReadFrom(frame)
			if err != nil {
				return
			}
			packet := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithData(frame[header.EthernetMinimumSize:n])})
			link.InjectInbound(header.IPv4ProtocolNumber, packet)
			packet.DecRef()
		}
	}()
	return g
}

// plug connects the guest to a stack, until unplug is called.
func (g *fakeGuest) plug(s *Stack) (unplug func()) {
	ctx, cancel := context.WithCancel(g.Context())
	var serving sync.WaitGroup
	serving.Go(func() { s.Serve(ctx, g.dir+"/s", g.dir+"/q") })
	g.Cleanup(serving.Wait)
	return func() { cancel(); serving.Wait() }
}

func (g *fakeGuest) dial(ip netip.Addr, port uint16) (*gonet.TCPConn, error) {
	ctx, cancel := context.WithTimeout(g.Context(), time.Minute)
	defer cancel()
	conn, err := gonet.DialContextTCP(ctx, g.tcp, tcpip.FullAddress{Addr: fromNetip(ip), Port: port}, header.IPv4ProtocolNumber)
	if err == nil {
		conn.SetDeadline(time.Now().Add(time.Minute))
	}
	return conn, err
}

func ethernet(protocol tcpip.NetworkProtocolNumber, body []byte) []byte {
	return slices.Concat(hardwareAddress(router), testMAC, []byte{byte(protocol >> 8), byte(protocol)}, body)
}
