package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// own is the instance's address in these tests.
var own = netip.MustParseAddr("127.3.232.78")

// fakeQEMU binds the ports of its forwards, and serves nothing.
type fakeQEMU struct{ bound sync.Map }

func (q *fakeQEMU) AddForward(_ context.Context, f qemu.Forward) error {
	socket, err := bind(f)
	if err == nil {
		q.bound.Store(f, socket)
	}
	return err
}

func (q *fakeQEMU) RemoveForward(_ context.Context, f qemu.Forward) error {
	if socket, found := q.bound.LoadAndDelete(f); found {
		return socket.(io.Closer).Close()
	}
	return qemu.ErrNoForward
}

func (q *fakeQEMU) has(f qemu.Forward) bool {
	_, found := q.bound.Load(f)
	return found
}

// localGuest is this machine. It runs the real agent, unless it has output to play.
type localGuest struct{ output chan []byte }

func (g localGuest) ServePorts(ctx context.Context, input io.Reader, output io.Writer) error {
	if g.output == nil {
		cmd := vmtest.Python(ctx, "-c", "import forward, worker; worker.REPLY = 2; forward.main()")
		cmd.Stdin, cmd.Stdout = input, output
		return cmd.Run()
	}
	go io.Copy(io.Discard, input)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case b := <-g.output:
			output.Write(b)
		}
	}
}

func (localGuest) DialTCP(_ context.Context, at netip.AddrPort) (guest.Stream, error) {
	return net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(at))
}

func frame(kind byte, payload []byte) []byte {
	a := newAgent()
	a.send(kind, 0, payload)
	return <-a.frames
}

func listensOn(ports ...uint16) []byte {
	var payload []byte
	for _, p := range ports {
		payload = appendEndpoint(append(payload, syscall.IPPROTO_TCP), netip.AddrPortFrom(localhost, p))
	}
	return frame(kindListeners, payload)
}

type rig struct {
	*Forwarder
	machine    fakeQEMU
	saved      atomic.Pointer[Config]
	socket     string
	disconnect func()
}

// start runs a forwarder. Its QEMU begins without forwards, as after a killed predecessor.
func start(t *testing.T, config Config, g Guest) *rig {
	r := &rig{socket: filepath.Join(t.TempDir(), "s")}
	r.saved.Store(&config)
	var err error
	r.Forwarder, err = New(&r.machine, func() (Config, error) { return *r.saved.Load(), nil })
	require.NoError(t, err)
	for _, f := range config.Static {
		if !r.machine.has(f) {
			t.Fatalf("QEMU did not get %v back", f)
		}
		t.Cleanup(func() { r.machine.RemoveForward(t.Context(), f) })
	}
	var control, connection sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	control.Go(func() { r.Run(t.Context(), r.socket) })
	connection.Go(func() { r.Serve(ctx, g) })
	r.disconnect = func() {
		cancel()
		connection.Wait()
	}
	t.Cleanup(control.Wait)
	t.Cleanup(r.disconnect)
	require.Eventually(t, "the control socket answers", func() bool {
		_, err := List(t.Context(), r.socket)
		return err == nil
	})
	return r
}

func (r *rig) relaying(f qemu.Forward, auto bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.relays[rule{f, auto}] != nil
}

func portOf(addr net.Addr) uint16 { return netip.MustParseAddrPort(addr.String()).Port() }

// upperTCP answers when the client has half-closed its connection.
func upperTCP(t *testing.T, network, address string) net.Listener {
	l, err := net.Listen(network, address)
	if err != nil && network == "tcp6" {
		t.Skipf("no IPv6: %v", err)
	}
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				request, _ := io.ReadAll(c)
				c.Write(bytes.ToUpper(request))
				c.Close()
			}()
		}
	}()
	return l
}

func dial(t *testing.T, f qemu.Forward) net.Conn {
	t.Helper()
	c, err := net.Dial(f.Protocol, f.Host.String())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

func exchange(t *testing.T, c net.Conn) {
	t.Helper()
	io.WriteString(c, "hello")
	c.(*net.TCPConn).CloseWrite()
	if got, err := io.ReadAll(c); string(got) != "HELLO" || err != nil {
		t.Errorf("the server answers %q, %v", got, err)
	}
}

// free returns a forward from a free port of the instance's address.
func free(t *testing.T, protocol string, guest uint16) qemu.Forward {
	socket, err := bind(qemu.Forward{Protocol: protocol, Host: netip.AddrPortFrom(own, 0)})
	require.NoError(t, err)
	defer socket.Close()
	if l, ok := socket.(net.Listener); ok {
		return static(protocol, l.Addr().String(), guest)
	}
	return static(protocol, socket.(net.PacketConn).LocalAddr().String(), guest)
}

func TestStaticForwardIsBorrowedWhileQEMUCannotReachTheServer(t *testing.T) {
	require.Command(t, "python3")
	for address, network := range map[string]string{"127.0.0.1:0": "tcp4", "[::1]:0": "tcp6", "[::]:0": "tcp6"} {
		t.Run(address, func(t *testing.T) {
			server := upperTCP(t, network, address) // tcp6 sets IPV6_V6ONLY
			f := free(t, tcp, portOf(server.Addr()))
			r := start(t, Config{Static: []qemu.Forward{f}}, localGuest{})
			require.Eventually(t, "the port is borrowed", func() bool { return r.relaying(f, false) })
			exchange(t, dial(t, f))
			server.Close()
			require.Eventually(t, "QEMU has it back", func() bool { return r.machine.has(f) })
		})
	}
}

func TestUDPRepliesReachTheirClients(t *testing.T) {
	require.Command(t, "python3")
	server, err := net.ListenPacket("udp4", "127.0.0.1:0")
	require.NoError(t, err)
	defer server.Close()
	f := free(t, udp, portOf(server.LocalAddr()))
	r := start(t, Config{Static: []qemu.Forward{f}}, localGuest{})
	require.Eventually(t, "the port is borrowed", func() bool { return r.relaying(f, false) })
	server.SetDeadline(time.Now().Add(time.Minute))
	buffer := make([]byte, 1<<16)
	requests := map[net.Conn]string{dial(t, f): "", dial(t, f): "short", dial(t, f): strings.Repeat("x", 65507)}
	for client, request := range requests {
		io.WriteString(client, request)
		n, from, err := server.ReadFrom(buffer)
		require.NoError(t, err)
		server.WriteTo(buffer[:n], from)
	}
	for client, request := range requests {
		if n, err := client.Read(buffer); err != nil || string(buffer[:n]) != request {
			t.Errorf("%d bytes came back of %d: %v", n, len(request), err)
		}
	}
}

func TestAgentReadsProcWithoutSockDiag(t *testing.T) {
	require.Command(t, "python3")
	v4, v6 := upperTCP(t, "tcp4", "127.0.0.1:0"), upperTCP(t, "tcp6", "[::1]:0")
	scan := "import forward, sys; forward.NETLINK_SOCK_DIAG = -1; sys.stdout.buffer.write(forward.Scanner().scan())"
	out, err := vmtest.Python(t.Context(), "-c", scan).Output()
	require.NoError(t, err)
	found, err := parseListeners(out)
	require.NoError(t, err)
	for _, l := range []net.Listener{v4, v6} {
		at := netip.MustParseAddrPort(l.Addr().String())
		if !slices.Contains(found[port{tcp, at.Port()}], at.Addr()) {
			t.Errorf("%s was not found", at)
		}
	}
}

// automatic starts a server and a forwarder for it. The guest has not reported the server yet.
func automatic(t *testing.T) (*rig, localGuest, qemu.Forward) {
	n := portOf(upperTCP(t, "tcp4", "127.0.0.1:0").Addr())
	g := localGuest{make(chan []byte)}
	return start(t, Config{Name: "vm", Address: own, Auto: true}, g), g, qemu.Forward{Protocol: tcp, Host: netip.AddrPortFrom(own, n), Guest: n}
}

func TestAutomaticForwardFollowsTheListener(t *testing.T) {
	r, g, f := automatic(t)
	other, err := bind(f)
	require.NoError(t, err)
	g.output <- listensOn(f.Guest)
	var report Report
	require.Eventually(t, "the port is listed", func() bool {
		report, _ = List(t.Context(), r.socket)
		return len(report.Forwards) == 1
	})
	remedy := fmt.Sprintf(":%d`", f.Guest)
	if s := report.Forwards[0]; s.Active || !s.Auto || !strings.HasPrefix(s.Reason, "another program") || !strings.HasSuffix(s.Reason, remedy) {
		t.Errorf("a port that is taken is listed as %+v", s)
	}
	other.Close()
	require.Eventually(t, "the port is forwarded", func() bool { return r.relaying(f, true) })

	established := dial(t, f)
	require.Eventually(t, "the connection is accepted", func() bool { return len(r.slots) == 1 })
	g.output <- listensOn()
	require.Eventually(t, "the port is released", func() bool { return !r.relaying(f, true) })
	require.NoError(t, Bindable(f))
	exchange(t, established)
	require.Eventually(t, "the connection's slot is free", func() bool { return len(r.slots) == 0 })
}

func TestEditTakesOverAnAutomaticForward(t *testing.T) {
	r, g, f := automatic(t)
	g.output <- listensOn(f.Guest)
	require.Eventually(t, "the port is forwarded", func() bool { return r.relaying(f, true) })
	release, err := Hold(t.Context(), r.socket, []qemu.Forward{f})
	require.NoError(t, err)
	require.NoError(t, r.machine.AddForward(t.Context(), f))
	defer r.machine.RemoveForward(t.Context(), f)
	r.saved.Store(&Config{Static: []qemu.Forward{f}})
	go func() { // the answers to the scan
		for t.Context().Err() == nil {
			select {
			case g.output <- listensOn(f.Guest):
				time.Sleep(10 * time.Millisecond)
			case <-t.Context().Done():
			}
		}
	}()
	release()
	exchange(t, dial(t, f))

	require.Eventually(t, "the connection's slot is free", func() bool { return len(r.slots) == 0 })
	cut := dial(t, f)
	require.Eventually(t, "the connection is accepted", func() bool { return len(r.slots) == 1 })
	r.disconnect()
	if !r.machine.has(f) {
		t.Error("QEMU did not get the port back when SSH was lost")
	}
	if _, err := io.ReadAll(cut); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a connection that SSH took along ended with %v, want a reset", err)
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	r, g, f := automatic(t)
	g.output <- listensOn(f.Guest)
	require.Eventually(t, "the port is forwarded", func() bool { return r.relaying(f, true) })
	for range maxConnections {
		r.slots <- struct{}{}
	}
	c, err := net.Dial("tcp", f.Host.String())
	if err == nil {
		defer c.Close()
		_, err = io.ReadAll(c)
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a connection beyond the limit ended with %v, want a reset", err)
	}
}

func TestFlowsAreBounded(t *testing.T) {
	var table flows
	client := func(n int) peer { return peer{client: netip.AddrPortFrom(localhost, uint16(n))} }
	busy := table.number(client(0))
	for n := range 2 * maxFlows {
		table.number(client(n))
		if table.number(client(0)) != busy {
			t.Fatal("a busy client lost its flow")
		}
	}
	if len(table.byPeer) != maxFlows || len(table.byNumber) != maxFlows {
		t.Errorf("there are %d and %d flows", len(table.byPeer), len(table.byNumber))
	}
}

func TestMalformedOutputEndsTheAgent(t *testing.T) {
	for name, tt := range map[string]struct{ output, want string }{
		"unknown frame":      {string(frame('?', nil)), "unknown kind"},
		"partial listener":   {string(frame(kindListeners, []byte{6})), "malformed"},
		"port 0":             {string(listensOn(0)), "malformed"},
		"too many listeners": {string(listensOn(slices.Repeat([]uint16{80}, maxListeners+1)...)), "malformed"},
		"reply to nobody":    {string(frame(kindDatagram, []byte("x"))), "EOF"},
	} {
		err := newAgent().receive(strings.NewReader(tt.output), func(l listeners) { t.Errorf("%s: reported %v", name, l) })
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
}

type guestWithoutPython struct{ localGuest }

func (guestWithoutPython) ServePorts(context.Context, io.Reader, io.Writer) error {
	return errors.New("the guest has no python3")
}

func TestMissingPythonIsReported(t *testing.T) {
	r := start(t, Config{Auto: true}, guestWithoutPython{})
	require.Eventually(t, "the report names python3", func() bool { return strings.Contains(r.report().Limited, "no python3") })
}

func TestRemedyForAWebServerIsAFreePortOfLocalhost(t *testing.T) {
	if taken, err := net.Listen("tcp4", "127.0.0.1:8080"); err == nil {
		defer taken.Close()
	}
	web := qemu.Forward{Protocol: tcp, Host: netip.AddrPortFrom(own, 80), Guest: 80}
	f := Forwarder{config: Config{Name: "vm"}}
	f.refusals = map[rule]string{{web, true}: f.explain(web, syscall.EACCES)}
	if reason := f.report().Forwards[0].Reason; !strings.Contains(reason, "port add vm localhost:8") || strings.Contains(reason, "8080") {
		t.Error(reason)
	}
}

// `docker run -i` closes its input, and then reads the output.
func TestSocketPassesOnAHalfClose(t *testing.T) {
	server, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: localhost.AsSlice()})
	require.NoError(t, err)
	defer server.Close()
	path := filepath.Join(t.TempDir(), "s")
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() {
		Socket(t.Context(), path, func(ctx context.Context) (guest.Stream, error) {
			return localGuest{}.DialTCP(ctx, server.Addr().(*net.TCPAddr).AddrPort())
		})
	})
	group.Go(func() {
		if conn, err := server.Accept(); err == nil {
			input, _ := io.ReadAll(conn)
			conn.Write(input)
			conn.Close()
		}
	})
	var client *net.UnixConn
	require.Eventually(t, "the socket listens", func() bool {
		client, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: path})
		return err == nil
	})
	defer client.Close()
	io.WriteString(client, "hello")
	client.CloseWrite()
	if output, err := io.ReadAll(client); string(output) != "hello" {
		t.Errorf("read %q, %v", output, err)
	}
}
