package kernel

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/wait"
)

// The time between the ARP requests of one Ping doubles within these bounds. The path to a new
// instance may be ready only just after the first request, and its readiness waits for the answer.
const firstPingAgain, pingAgain = 10 * time.Millisecond, 250 * time.Millisecond

// ProbeNetwork carries a CNCI's health checks. It implements health.Network. Its sockets are bound
// to the link to the subnet, so that no probe can leave by the underlay. The process must be in the
// CNCI's namespace. The zero value is ready for use.
type ProbeNetwork struct {
	mu      sync.Mutex
	conn    *packet.Conn // shared by all pings, because closing a packet socket is slow
	own     net.HardwareAddr
	waiting map[netip.Addr]map[chan struct{}]bool
}

// DialInstance opens a TCP connection to an address of the subnet.
func (*ProbeNetwork) DialInstance(ctx context.Context, address netip.AddrPort) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: -1, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failure := raw.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), network.SubnetLink) })
		return errors.Join(failure, err)
	}}
	conn, err := dialer.DialContext(ctx, "tcp4", address.String())
	for _, own := range []error{unix.ENODEV, unix.ENETUNREACH, unix.EADDRNOTAVAIL, unix.EMFILE, unix.ENFILE, unix.ENOBUFS, unix.ENOMEM} {
		if errors.Is(err, own) {
			return nil, network.Unavailable("connect from its CNCI", own)
		}
	}
	return conn, err
}

// Ping sends ARP requests until the address is answered for, or ctx ends. They go to one MAC
// address, so they are not flooded to every node of the subnet.
func (p *ProbeNetwork) Ping(ctx context.Context, address netip.Addr, mac string) error {
	to, err := net.ParseMAC(mac)
	if err != nil {
		return network.Unavailable("read its MAC address", err)
	}
	answered := make(chan struct{}, 1)
	defer p.await(address, answered)()
	for retries := 0; ; retries++ {
		if err := p.ask(address, to); err != nil {
			return err
		}
		select {
		case <-answered:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait.Backoff(firstPingAgain, pingAgain, retries)):
		}
	}
}

func (p *ProbeNetwork) await(address netip.Addr, answered chan struct{}) (cancel func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = map[netip.Addr]map[chan struct{}]bool{}
	}
	if p.waiting[address] == nil {
		p.waiting[address] = map[chan struct{}]bool{}
	}
	p.waiting[address][answered] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if delete(p.waiting[address], answered); len(p.waiting[address]) == 0 {
			delete(p.waiting, address)
		}
	}
}

// ask sends one ARP probe (RFC 5227), which changes nothing in the instance's neighbour table.
func (p *ProbeNetwork) ask(address netip.Addr, to net.HardwareAddr) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		namespace, err := netns.Open("")
		if err != nil {
			return network.Unavailable("open the CNCI's namespace", err)
		}
		defer namespace.Close()
		if p.conn, p.own, err = listen(namespace, network.SubnetLink, arp); err != nil {
			return err
		}
		go p.read(p.conn)
	}
	frame := arpRequest(p.own, netip.IPv4Unspecified(), address)
	copy(frame, to)
	_, err := p.conn.WriteTo(frame, &packet.Addr{HardwareAddr: to})
	if err != nil {
		p.drop()
	}
	return network.Unavailable("send an ARP request from its CNCI", err)
}

// read passes answers on until the socket fails or is closed. Nodes drop ARP packets with a forged
// sender, so any packet from an address is an answer.
func (p *ProbeNetwork) read(conn *packet.Conn) {
	_ = hear(conn, time.Time{}, func(frame []byte) {
		answer, _ := parseARP(frame)
		p.mu.Lock()
		defer p.mu.Unlock()
		for answered := range p.waiting[answer.sender] {
			select {
			case answered <- struct{}{}:
			default:
			}
		}
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == conn {
		p.drop()
	}
}

// drop closes the socket, whose link may have been replaced. p.mu is held.
func (p *ProbeNetwork) drop() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// Close releases the socket.
func (p *ProbeNetwork) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop()
}
