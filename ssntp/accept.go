package ssntp

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

var (
	errOtherRun = errors.New("the session belongs to an earlier conversation")
	errStale    = errors.New("a newer connection with this identity exists")
)

// serve handles a connection from the gate to its end.
func (s *Server) serve(ctx context.Context, l *link, v *visit) {
	p, err := s.letIn(ctx, l, v)
	if p == nil {
		if l.closed() { // the gate closed it and knows why
			err = l.cause
		}
		level := slog.LevelWarn
		if errors.Is(err, errHungUp) { // thousands of clients may do that and dial again
			level = slog.LevelDebug
		}
		s.log.Log(ctx, level, "refused a connection", "remote", l.raw.RemoteAddr().String(), "peer", l.peer, "error", err)
		l.refuse(err)
		return
	}
	<-p.ready
	p.endpoint.begin(func(a *arrival) { s.route(p, a.frame) })
	if err != nil {
		l.close(err)
	} else {
		err = p.endpoint.pump(l)
	}
	s.lost(p, l, err)
}

// letIn brings a connection through the gate. An error together with a peer means that the
// connection broke after the peer's session had it.
func (s *Server) letIn(ctx context.Context, l *link, v *visit) (*peer, error) {
	defer s.gate.leave(v)
	if err := v.await(); err != nil {
		return nil, err
	}
	l.raw.visit = v
	p, err := s.welcome(ctx, l)
	l.raw.visit = nil
	if p != nil && err == nil {
		s.gate.passed(v)
	}
	return p, err
}

// welcome does the handshake: TLS, hello, routing table, welcome.
func (s *Server) welcome(ctx context.Context, l *link) (*peer, error) {
	hi, err := s.readHello(ctx, l)
	if err != nil {
		return nil, err
	}
	p, answer, err := s.admit(ctx, l, hi)
	if err != nil {
		return nil, err
	}
	answer.identity = s.identity
	if err := l.writeControl(welcome, answer); err != nil {
		return p, fmt.Errorf("write welcome: %w", err)
	}
	return p, l.established()
}

func (s *Server) readHello(ctx context.Context, l *link) (greeting, error) {
	config, err := s.handshakeConfig()
	if err != nil {
		return greeting{}, err
	}
	conn := tls.Server(l.raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return greeting{}, fmt.Errorf("TLS handshake: %w", err)
	}
	if err := l.secured(conn, config.Certificates[0].Leaf); err != nil {
		return greeting{}, err
	}
	if s.config.Admit != nil {
		if err := s.config.Admit(l.peer, conn.ConnectionState().PeerCertificates[0]); err != nil {
			return greeting{}, fmt.Errorf("%w: %w", ErrNotAuthorized, err)
		}
	}
	hi, err := l.readControl(hello)
	if err != nil {
		return greeting{}, fmt.Errorf("read hello: %w", err)
	}
	if l.peer.ID == s.identity.ID {
		return greeting{}, fmt.Errorf("%w: this is the server's own id; give each process its own certificate", ErrNotAuthorized)
	}
	l.setHeartbeat(s.limits.Heartbeat)
	return hi, hi.check(l.peer, s.limits.Payload)
}

// handshakeConfig returns the TLS configuration. All connections share it until the certificate
// changes.
func (s *Server) handshakeConfig() (*tls.Config, error) {
	own, err := ownCertificate(s.config.Certificate, s.identity)
	if err != nil {
		return nil, err
	}
	last := s.handshake.Load()
	if last != nil && slices.EqualFunc(last.Certificates[0].Certificate, own.Certificate, bytes.Equal) {
		return last, nil
	}
	config := serverTLS(own, s.config.Roots, s.config.Time)
	s.handshake.Store(config)
	return config, nil
}

// admit finds or makes the session that a hello asks for.
func (s *Server) admit(ctx context.Context, l *link, hi greeting) (*peer, greeting, error) {
	for {
		old := s.table.find(hi.identity.ID)
		if old != nil && old.session == hi.session && old.identity == hi.identity {
			answer, err := old.attach(l, hi)
			if !errors.Is(err, errOtherRun) {
				if err != nil {
					return nil, greeting{}, err
				}
				return old, answer, nil
			}
		}
		if old != nil && slices.Contains(old.former, hi.session) {
			return nil, greeting{}, ErrSuperseded
		}
		// The hello of a killed process can be read after that of the process that replaced it, so
		// an older connection never supersedes a newer one. A refused client that is alive retries.
		if old != nil && old.session != hi.session && l.opened.Before(old.opened) {
			return nil, greeting{}, errStale
		}
		p := newPeer(ctx, hi.identity, hi.session, s.identity.ID, &s.limits)
		p.opened = l.opened
		if old != nil && old.session != hi.session {
			p.supersedes(old)
		}
		answer, err := p.attach(l, greeting{
			epoch: hi.epoch, frames: hi.frames, bytes: hi.bytes,
		})
		if err != nil {
			return nil, greeting{}, err
		}
		if !s.table.replace(old, p) {
			p.cancel(errOtherRun)
			if s.table.isClosed() {
				return nil, greeting{}, fmt.Errorf("%w: the server stops", ErrClosed)
			}
			continue
		}
		if old != nil {
			s.finish(old, ErrSuperseded, reasonSuperseded)
		}
		return p, answer, nil
	}
}

// lost handles the end of a connection. The session waits for the next one, unless its process said
// that it stops.
func (s *Server) lost(p *peer, l *link, cause error) {
	returned := p.detach(l)
	if returned == nil {
		return
	}
	s.log.Info("lost a connection", "peer", p.identity, "error", cause)
	if bye, said := errors.AsType[*goodbyeError](cause); said && bye.code == reasonShutdown {
		s.end(p, cause, 0)
		return
	}
	if !s.awaitReturn(p, returned) {
		s.end(p, fmt.Errorf("not back within %v: %w", s.limits.Resume, cause), 0)
	}
}

// crowdPatience limits how long a session waits for its next connection while others wait at the
// gate, as a multiple of the usual time.
const crowdPatience = 8

// awaitReturn waits for a lost connection to return. It returns false after Limits.Resume without
// anybody waiting at the gate, because the missing peer could be among those who wait.
func (s *Server) awaitReturn(p *peer, returned <-chan struct{}) bool {
	lost := time.Now()
	last := lost.Add(crowdPatience * s.limits.Resume)
	for due := lost.Add(s.limits.Resume); ; {
		if p.awaitReturn(returned, time.Until(due)) {
			return true
		}
		next := s.gate.crowded().Add(s.limits.Resume)
		if next.After(last) {
			next = last
		}
		if !next.After(due) {
			return false
		}
		due = next
	}
}
