package apiserver

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// MaxConnections bounds the connections of a tenant, and those from one address that have shown no
// valid credential. Operators, nodes and controllers are exempt. A connection beyond it is closed.
const MaxConnections = 2 * MaxRequests

// connections counts open connections from the end of their TLS handshake, which has a deadline.
type connections struct {
	slots
	open sync.Map // from net.Conn to *connection
}

// connection is what the server knows about one connection.
type connection struct {
	verifiedUntil atomic.Pointer[time.Time] // when its certificate chain expires; nil if not verified

	mu        sync.Mutex
	release   func() // of its slot; nil before it is counted, and after it is closed
	anonymous bool   // it is counted for its address
}

type connectionKey struct{}

func connectionOf(ctx context.Context) *connection {
	return ctx.Value(connectionKey{}).(*connection)
}

// accept is the ConnContext hook of the HTTP server.
func (c *connections) accept(ctx context.Context, conn net.Conn) context.Context {
	one := &connection{}
	c.open.Store(conn, one)
	return context.WithValue(ctx, connectionKey{}, one)
}

// track is the ConnState hook of the HTTP server.
func (s *Server) track(conn net.Conn, state http.ConnState) {
	found, open := s.connections.open.Load(conn)
	if !open {
		return
	}
	one := found.(*connection)
	one.mu.Lock()
	defer one.mu.Unlock()
	switch state {
	case http.StateActive, http.StateIdle:
		if one.release == nil {
			s.count(conn, one)
		}
	case http.StateClosed, http.StateHijacked: // WebSockets count as requests and streams
		if one.release != nil {
			one.release()
		}
		one.release, one.anonymous = nil, false
		s.connections.open.Delete(conn)
	case http.StateNew:
	}
}

// count takes a slot for a connection, or closes it.
func (s *Server) count(conn net.Conn, one *connection) {
	key, anonymous := network(conn.RemoteAddr().String()).String(), true
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn() // the closing alert of TLS would wait for the peer
		state := secure.ConnectionState()
		if _, _, err := s.identifyNode(one, &state); err == nil {
			key, anonymous = "", false
		} else if _, _, err := s.identifyPeer(one, &state); err == nil {
			key, anonymous = "", false
		} else if leaf, err := s.verify(one, &state); err == nil {
			if who, err := s.holderOf(context.Background(), leaf); err == nil {
				key, anonymous = accountOf(who), false
			}
		}
	}
	if one.release = s.connections.slotOf(key); one.release == nil {
		_ = conn.Close() // the peer finds out
		return
	}
	one.anonymous = anonymous
}

// adopt counts an anonymous connection for the first caller that has a bearer token and a free
// slot. Otherwise one tenant could use up the slots of an address that many share, such as that of
// the web UI. The connection is never closed here, because it may carry requests of other tenants.
func (c *connections) adopt(one *connection, who access.Caller) {
	one.mu.Lock()
	defer one.mu.Unlock()
	if !one.anonymous {
		return
	}
	if release := c.slotOf(accountOf(who)); release != nil {
		one.release()
		one.release, one.anonymous = release, false
	}
}

// slotOf is try for an account, of which the empty one is exempt.
func (c *connections) slotOf(account string) (release func()) {
	if account == "" {
		return func() {}
	}
	return c.try(account)
}
