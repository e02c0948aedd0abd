package peer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

// headerTimeout bounds a handshake, and then the header of a request.
const headerTimeout = 10 * time.Second

// Service is the member behind a server. Its arguments have been authenticated and validated.
type Service struct {
	Host edgeapi.Host
	// Place is called instead of Host.Place, with the asker's address.
	Place func(ctx context.Context, from Ref, p edgeapi.Placement) error
	// Swap returns the second half of a swap.
	Swap     func(ctx context.Context, in *Gossip) (*Gossip, error)
	Farewell func(from Ref)
	Contacts func() []netip.Addr // for machines that join
}

// Server answers other members, and machines that want to join.
type Server struct {
	dialer  Dialer
	service Service
	logger  *slog.Logger
	routes  *http.ServeMux
	limits  *limits
}

// NewServer returns the server of the dialer's member.
func NewServer(dialer Dialer, service Service, logger *slog.Logger) *Server {
	s := &Server{dialer: dialer, service: service, logger: logger, routes: http.NewServeMux(), limits: newLimits()}
	Handle(s, joinPath, s.join)
	Handle(s, swapPath, s.swap)
	Handle(s, farewellPath, s.farewell)
	Handle(s, offerPath, s.offer)
	Handle(s, placePath, s.place)
	Handle(s, statusPath, s.status)
	Handle(s, stopPath, s.stop)
	s.routes.HandleFunc("POST "+logsPath, s.logs)
	return s
}

// Handle adds a route for [Call], which only members can reach. from has the caller's authenticated
// id and its source address.
func Handle[Request, Result any](s *Server, path string, handle func(ctx context.Context, from Ref, r Request) (Result, error)) {
	s.routes.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if !decode(w, r, &request) {
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), s.dialer.Scale.Of(callTimeout))
		defer cancel()
		_ = json.NewEncoder(w).Encode(answerOf(handle(ctx, caller(r), request))) // the caller repeats an unanswered request
	})
}

func decode(w http.ResponseWriter, r *http.Request, request any) bool {
	body, err := io.ReadAll(r.Body)
	if err != nil || json.Unmarshal(body, request) != nil {
		reject(w, http.StatusBadRequest)
		return false
	}
	return true
}

func reject(w http.ResponseWriter, status int) {
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
}

// caller has an empty id for a stranger. The handshake has verified any certificate.
func caller(r *http.Request) Ref {
	from := Ref{Address: httplimit.Address(r.RemoteAddr)}
	if len(r.TLS.PeerCertificates) > 0 {
		from.ID = idOf(r.TLS.PeerCertificates[0])
	}
	return from
}

// admit applies the limits before a body is read.
func (s *Server) admit(w http.ResponseWriter, r *http.Request) {
	from, limit := caller(r), int64(smallMessage)
	switch r.URL.Path {
	case placePath:
		limit = edgeapi.MaxMessage
	case reachPath:
		limit = reachMessage
	}
	if from.ID == "" {
		w.Header().Set("Connection", "close") // each guess costs a stranger a handshake
	}
	switch {
	case from.ID == "" && r.URL.Path != joinPath:
		reject(w, http.StatusForbidden)
		return
	case r.ContentLength < 0 || r.ContentLength > limit:
		reject(w, http.StatusRequestEntityTooLarge)
		return
	case !s.limits.requests.allow(from.Address, 1+int(r.ContentLength/bytesPerRequest)):
		reject(w, http.StatusTooManyRequests)
		return
	case r.ContentLength > smallMessage:
		release := s.limits.largeBodies.Take(from.Address)
		if release == nil {
			reject(w, http.StatusTooManyRequests)
			return
		}
		defer release()
	}
	s.routes.ServeHTTP(w, r)
}

// Serve answers until ctx ends, and closes the listener.
func (s *Server) Serve(ctx context.Context, listener net.Listener) error {
	identity, scale := s.dialer.Identity, s.dialer.Scale
	security := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{identity.certificate},
		ClientAuth:             tls.RequestClientCert,
		SessionTicketsDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) (err error) {
			if len(state.PeerCertificates) > 0 {
				_, err = identity.verify(state.PeerCertificates)
			}
			return err
		},
	}
	// Without ALPN there is only HTTP/1.1, so the limit on connections bounds requests, too.
	server := &http.Server{
		Handler:           httplimit.SlowReaders(http.HandlerFunc(s.admit), scale.Of(callTimeout)),
		ReadHeaderTimeout: scale.Of(headerTimeout),
		ReadTimeout:       scale.Of(callTimeout),
		IdleTimeout:       scale.Of(callTimeout),
		MaxHeaderBytes:    maxHeader,
		// Anybody can cause handshake errors, so they must not fill the log.
		ErrorLog: slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),

		DisableGeneralOptionsHandler: true, // it would bypass admit
	}
	limited := s.limits.connections.Listener(ratedListener{listener, &s.limits.handshakes})
	return RunServer(ctx, server, tls.NewListener(limited, security))
}

// RunServer serves until ctx ends or the listener fails. It then closes all connections, and
// returns when their handlers have.
func RunServer(ctx context.Context, server *http.Server, listener net.Listener) error {
	serving, cancel := context.WithCancel(ctx)
	var connections sync.WaitGroup
	server.BaseContext = func(net.Listener) context.Context { return serving }
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			connections.Add(1)
		case http.StateClosed:
			connections.Done()
		}
	}
	stop := context.AfterFunc(ctx, func() { _ = listener.Close() })
	err := server.Serve(listener)
	stop()
	cancel()
	_ = server.Close() // it can only fail to close the listener again
	connections.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return cluster.Wrap(err, "listen on %s", listener.Addr())
}
