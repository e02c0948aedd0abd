package transfer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// maxStrangers bounds the connections that have not yet presented a valid secret.
const maxStrangers = 64

var errNoTicket = errors.New("the ticket is unknown, used or expired")

// listener accepts the connections of a Port's links.
type listener struct {
	socket net.Listener
	port   uint16

	mu        sync.Mutex
	closed    bool
	strangers []net.Conn // oldest first
}

func (p *Port) listen() (*listener, error) {
	ctx, cancel := context.WithTimeout(context.Background(), p.timeouts.handshake)
	defer cancel()
	socket, err := p.config.Listen(ctx, "tcp", fmt.Sprintf(":%d", p.config.Port))
	if err != nil {
		return nil, err
	}
	l := &listener{socket: socket, port: addressOf(socket.Addr()).Port()}
	go p.accept(l)
	return l, nil
}

// accept returns when the listener is closed.
func (p *Port) accept(l *listener) {
	for {
		raw, err := l.socket.Accept()
		switch {
		case err == nil && l.add(raw):
			go p.greet(l, raw)
		case err == nil:
			raw.Close()
		case l.isClosed():
			return
		default: // out of descriptors, for example
			_ = wait.Sleep(context.Background(), 100*time.Millisecond)
		}
	}
}

// greet authenticates a new connection, and passes it to its link or closes it.
func (p *Port) greet(l *listener, raw net.Conn) {
	defer l.remove(raw)
	_ = raw.SetDeadline(time.Now().Add(p.timeouts.handshake))
	conn := newTLSConn(raw, tls.Server, p.serverTLS())
	var h hello
	if err := readFields(conn, &h.attempt, &h.secret, &h.stream); err != nil {
		raw.Close()
		return
	}
	peer, err := p.identify(conn.ConnectionState())
	if err != nil {
		p.config.Logger.Debug("refused a certificate on the port for moves", "address", raw.RemoteAddr(), "error", err) // anybody can cause this
		refuse(conn, err)
		return
	}
	p.mu.Lock()
	link := p.expected[h.attempt]
	p.mu.Unlock()
	secret, err := "", errNoTicket
	if link != nil {
		secret, err = link.admit(peer, h)
	}
	if err != nil {
		p.config.Logger.Warn("refused a node on the port for moves", "node", peer, "address", raw.RemoteAddr(), "error", err)
		refuse(conn, err)
		return
	}
	l.remove(raw)
	// If this fails, so does the first use of the connection.
	if err := errors.Join(writeFields(conn, "", secret), raw.SetDeadline(time.Time{})); err != nil {
		raw.Close()
	}
	link.attach(h.stream, conn)
}

func refuse(conn *tlsConn, reason error) {
	_ = writeFields(conn, reason.Error(), "")
	conn.abort()
}

// add registers an unauthenticated connection. At the limit it drops the oldest one of the address
// that has the most, so that a flood displaces only itself.
func (l *listener) add(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if l.strangers = append(l.strangers, conn); len(l.strangers) <= maxStrangers {
		return true
	}
	counts, most := map[netip.Addr]int{}, 0
	host := func(c net.Conn) netip.Addr { return addressOf(c.RemoteAddr()).Addr() }
	for _, c := range l.strangers {
		counts[host(c)]++
		most = max(most, counts[host(c)])
	}
	i := slices.IndexFunc(l.strangers, func(c net.Conn) bool { return counts[host(c)] == most })
	l.strangers[i].Close()
	l.strangers = slices.Delete(l.strangers, i, i+1)
	return true
}

func (l *listener) remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.strangers = slices.DeleteFunc(l.strangers, func(c net.Conn) bool { return c == conn })
}

func (l *listener) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func (l *listener) close() {
	l.mu.Lock()
	l.closed = true
	for _, conn := range l.strangers {
		conn.Close()
	}
	l.mu.Unlock()
	l.socket.Close()
}

func addressOf(address net.Addr) netip.AddrPort {
	tcp, _ := address.(*net.TCPAddr)
	return tcp.AddrPort() // zero for nil
}
