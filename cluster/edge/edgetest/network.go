// Package edgetest has an in-memory network for tests of edge mode. It works under
// testing/synctest.
package edgetest

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// Network connects listeners by address. The zero value is not usable; call NewNetwork.
type Network struct {
	mu        sync.Mutex
	changed   *sync.Cond
	listeners map[netip.Addr]*listener
	conns     map[*conn]bool
	sides     map[netip.Addr]bool
}

// NewNetwork returns a network without listeners.
func NewNetwork() *Network {
	n := &Network{listeners: map[netip.Addr]*listener{}, conns: map[*conn]bool{}}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// Partition separates some addresses from all others; without any it heals the network. Dials
// across it time out, and what open connections send is delivered after it heals.
func (n *Network) Partition(side ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sides = map[netip.Addr]bool{}
	for _, address := range side {
		n.sides[address] = true
	}
	n.changed.Broadcast()
}

// Kill closes the connections of an address, as the kernel does for a process that ends.
func (n *Network) Kill(address netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local == address {
			c.close()
		}
	}
}

// Listen replaces the listener of an address.
func (n *Network) Listen(address netip.Addr) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = &listener{address: address, arrivals: make(chan net.Conn), closed: make(chan struct{})}
	return n.listeners[address]
}

// Dialer returns the dial function of an address. It ignores ports.
func (n *Network) Dialer(from netip.Addr) func(context.Context, netip.AddrPort) (net.Conn, error) {
	return func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		n.mu.Lock()
		l, cut := n.listeners[to.Addr()], n.sides[from] != n.sides[to.Addr()]
		n.mu.Unlock()
		if cut {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if l == nil {
			return nil, syscall.ECONNREFUSED
		}
		client, server := n.pair(from, to.Addr())
		select {
		case l.arrivals <- server:
			return client, nil
		case <-l.closed:
		case <-ctx.Done():
		}
		_, _ = client.Close(), server.Close()
		return nil, syscall.ECONNREFUSED
	}
}

func (n *Network) pair(a, b netip.Addr) (*conn, *conn) {
	aIn, bOut := net.Pipe()
	bIn, aOut := net.Pipe()
	ends := [2]*conn{{Conn: aIn, network: n, local: a, remote: b}, {Conn: bIn, network: n, local: b, remote: a}}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[ends[0]], n.conns[ends[1]] = true, true
	go ends[0].deliver(aOut)
	go ends[1].deliver(bOut)
	return ends[0], ends[1]
}

// conn reads from a pipe, and buffers what it writes without a bound.
type conn struct {
	net.Conn
	network       *Network
	local, remote netip.Addr
	queue         [][]byte
	closed        bool
}

func (c *conn) Write(data []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	c.queue = append(c.queue, bytes.Clone(data))
	c.network.changed.Broadcast()
	return len(data), nil
}

func (c *conn) deliver(out net.Conn) {
	defer out.Close()
	for data := c.next(); data != nil; data = c.next() {
		_, _ = out.Write(data) // the other end may have closed
	}
}

// next returns nil after the last write of a closed connection.
func (c *conn) next() (data []byte) {
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.sides[c.local] != n.sides[c.remote] || len(c.queue) == 0 && !c.closed {
		n.changed.Wait()
	}
	if len(c.queue) > 0 {
		data, c.queue = c.queue[0], c.queue[1:]
	}
	return data
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	c.closed = true
	_ = c.Conn.Close() // pipes always close
	delete(c.network.conns, c)
	c.network.changed.Broadcast()
}

func (c *conn) LocalAddr() net.Addr  { return tcpAddress(c.local) }
func (c *conn) RemoteAddr() net.Addr { return tcpAddress(c.remote) }

func tcpAddress(address netip.Addr) net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(address, 1))
}

type listener struct {
	address  netip.Addr
	arrivals chan net.Conn
	closed   chan struct{}
	closing  sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.arrivals:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return tcpAddress(l.address) }
