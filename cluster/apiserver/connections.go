package apiserver

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// MaxConnections bounds the connections of a tenant, and those from one address that have no valid
// certificate. Operators and nodes are exempt. A connection beyond it is closed.
const MaxConnections = 2 * MaxRequests

// connections counts open connections from the end of their TLS handshake, which has a deadline.
type connections struct {
	slots
	counted sync.Map // from net.Conn to the func() that releases its slot
}

// track is the ConnState hook of the HTTP server.
func (s *Server) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateActive, http.StateIdle:
		if _, known := s.connections.counted.Load(conn); known {
			return
		}
		release := func() {}
		if key, limited := s.holder(conn); limited {
			release = s.connections.try(key)
		}
		if release == nil {
			if secure, ok := conn.(*tls.Conn); ok {
				conn = secure.NetConn() // the closing alert of TLS would wait for the peer
			}
			_ = conn.Close() // the peer finds out
			return
		}
		s.connections.counted.Store(conn, release)
	case http.StateClosed, http.StateHijacked: // WebSockets count as requests and streams
		if release, known := s.connections.counted.LoadAndDelete(conn); known {
			release.(func())()
		}
	case http.StateNew:
	}
}

// holder is the key under which a connection is counted.
func (s *Server) holder(conn net.Conn) (key string, limited bool) {
	if secure, ok := conn.(*tls.Conn); ok {
		state := secure.ConnectionState()
		if who, err := s.identify(&state); err == nil {
			return who.account(), !who.admin
		}
		if _, _, err := s.identifyNode(&state); err == nil {
			return "", false
		}
	}
	return network(conn.RemoteAddr().String()).String(), true
}
