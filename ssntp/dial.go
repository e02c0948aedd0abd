package ssntp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"
)

// keepConnected finds a server, serves the connection, and searches again.
func (c *Client) keepConnected(ctx context.Context) error {
	wait := backoff{limits: &c.limits}
	for ctx.Err() == nil {
		link, err := c.search(ctx)
		wait.connected()
		for link != nil && err == nil {
			link, err = c.hold(ctx, link)
		}
		if errors.Is(err, ErrSuperseded) {
			return err
		}
		wait.pause(ctx)
	}
	return nil
}

// hold serves a connection. It returns the connection that replaced it, or nil if it was lost.
func (c *Client) hold(ctx context.Context, l *link) (*link, error) {
	ended := make(chan error, 1)
	go func() { ended <- c.endpoint.pump(l) }()
	renewal := l.renewal()
	look := time.NewTimer(renewal.next(c.config.Time(), c.limits.Recheck))
	defer look.Stop()
	for {
		select {
		case err := <-ended:
			c.lost(l, err)
			return nil, err
		case <-look.C:
			if err := c.admit(l); err != nil {
				l.close(err)
				continue
			}
			next, err := c.renew(ctx, l, &renewal)
			if next != nil {
				<-ended
				return next, nil
			}
			if err != nil {
				c.log.Warn("cannot renew the connection; retrying", "expires", l.expires, "error", err)
			}
			look.Reset(max(renewal.next(c.config.Time(), c.limits.Recheck), min(c.limits.Recheck, time.Second)))
		case <-ctx.Done():
			c.drain(l, ended)
			return nil, nil
		}
	}
}

// lost reports the end of a connection.
func (c *Client) lost(l *link, cause error) {
	e := c.endpoint
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.link != l {
		return
	}
	e.link = nil
	c.log.Warn("lost the connection to the server; reconnecting", "server", l.peer, "error", cause)
	e.notifyLocked(func(ctx context.Context) { c.config.Handler.Disconnected(ctx, cause) })
}

// drain waits until everything is acknowledged, and says goodbye.
func (c *Client) drain(l *link, ended <-chan error) {
	limit := time.NewTimer(c.limits.Drain)
	defer limit.Stop()
	poll := time.NewTicker(max(c.limits.Drain/100, time.Millisecond))
	defer poll.Stop()
	for c.endpoint.unacknowledged() > 0 {
		select {
		case <-poll.C:
			continue
		case <-limit.C:
			c.log.Warn("stopped with frames that no server has acknowledged", "frames", c.endpoint.unacknowledged())
		case <-ended:
			return
		}
		break
	}
	l.part(reasonShutdown, "the process stops")
	<-ended
}

// attempt is one connection attempt to one address. secure does the TCP and TLS handshakes, and
// greet then exchanges hello and welcome.
type attempt struct {
	to       *target
	own      *tls.Certificate
	patience time.Duration // for TLS and the greetings together

	link     *link     // nil if there was no connection
	deadline time.Time // when the patience ends
	err      error
}

// newAttempt counts an attempt, which is a failure until it succeeds.
func (c *Client) newAttempt(to *target) *attempt {
	a := &attempt{to: to, patience: handshakeTime(&c.limits, to.failures)}
	to.failures++
	a.own, a.err = ownCertificate(c.config.Certificate, c.identity)
	return a
}

// handshakeTime is how long an attempt may wait for its turn at a server that accepted the
// connection. It doubles with every failure. Otherwise, when thousands of clients come at once, the
// server would only work for clients that have already given up.
func handshakeTime(limits *Limits, failures int) time.Duration {
	return limits.Handshake << min(failures, 3)
}

// redial opens a second connection to the present server.
func (c *Client) redial(ctx context.Context) (*link, error) {
	a := c.newAttempt(c.current)
	c.secure(ctx, a)
	return c.greet(ctx, a)
}

// secure dials and does the TLS handshake. It changes only the attempt, so several may run at once.
func (c *Client) secure(ctx context.Context, a *attempt) {
	if a.err != nil {
		return
	}
	dialling, cancel := context.WithTimeout(ctx, c.limits.Handshake)
	raw, err := c.config.Dial(dialling, a.to.address)
	cancel()
	if err != nil {
		a.err = err
		return
	}
	a.link, a.deadline = newLink(raw, &c.limits, c.config.Time), time.Now().Add(a.patience)
	ctx, cancel = context.WithDeadline(ctx, a.deadline)
	defer cancel()
	name := c.config.ServerName
	if name == "" {
		name, _, _ = net.SplitHostPort(a.to.address) // TLS refuses an empty name
	}
	roots := c.config.Roots
	if c.config.CurrentRoots != nil {
		roots = c.config.CurrentRoots()
	}
	conn := tls.Client(a.link.raw, clientTLS(a.own, roots, name, c.config.Time))
	if err := conn.HandshakeContext(ctx); err != nil {
		a.err = fmt.Errorf("TLS handshake: %w", err)
		return
	}
	a.err = a.link.secured(conn, a.own.Leaf)
}

// greet completes an attempt, and returns the connection attached to the session.
func (c *Client) greet(ctx context.Context, a *attempt) (*link, error) {
	l, err := a.link, a.err
	if l == nil {
		return nil, fmt.Errorf("dial %s: %w", a.to.address, err)
	}
	if err == nil {
		ctx, cancel := context.WithDeadline(ctx, a.deadline)
		defer cancel()
		late := make(chan struct{})
		stop := context.AfterFunc(ctx, func() { l.raw.SetDeadline(time.Unix(1, 0)); close(late) })
		err = c.shakeHands(l)
		if !stop() && err == nil { // the deadline passed, but the handshake succeeded on both sides
			<-late
			err = l.established()
		}
	}
	if err != nil {
		c.abandon(l, err)
		return nil, fmt.Errorf("connect to %s: %w", a.to.address, err)
	}
	c.current, a.to.failures = a.to, 0
	return l, nil
}

// abandon closes a connection whose handshake failed, even if the session had it already.
func (c *Client) abandon(l *link, err error) {
	l.refuse(err)
	c.lost(l, err)
}

func (c *Client) shakeHands(l *link) error {
	if l.peer.Roles&hubs == 0 {
		return fmt.Errorf("%w: the server's certificate is for %v, which is not a server", ErrNotAuthorized, l.peer)
	}
	if err := c.admit(l); err != nil {
		return err
	}
	hi := c.hello()
	if err := l.writeControl(hello, hi); err != nil {
		return fmt.Errorf("write hello: %w", err)
	}
	answer, err := l.readControl(welcome)
	if err != nil {
		return err
	}
	if err := answer.check(l.peer, c.limits.Payload); err != nil {
		return err
	}
	l.setHeartbeat(answer.heartbeat)
	return c.attach(l, answer)
}

// admit asks Admit about the connection's server.
func (c *Client) admit(l *link) error {
	if c.config.Admit == nil {
		return nil
	}
	if err := c.config.Admit(l.peer, l.shown); err != nil {
		return fmt.Errorf("%w: the server %v: %w", ErrNotAuthorized, l.peer, err)
	}
	return nil
}

func (c *Client) hello() greeting {
	c.epoch++
	e := c.endpoint
	e.mu.Lock()
	defer e.mu.Unlock()
	return greeting{
		identity:    c.identity,
		session:     c.session,
		incarnation: c.incarnation,
		epoch:       c.epoch,
		received:    e.session.received,
		consumed:    e.session.consumed,
		frames:      c.limits.WindowFrames,
		bytes:       c.limits.WindowBytes,
		payload:     c.limits.Payload,
		heartbeat:   c.limits.Heartbeat,
	}
}

// attach continues the session on a connection, or begins a new one with a server that does not
// know it.
func (c *Client) attach(l *link, answer greeting) error {
	if answer.session != c.session || answer.epoch != c.epoch || answer.resumed && answer.incarnation != c.incarnation {
		return fmt.Errorf("%w: the welcome is for another session", ErrInvalidFrame)
	}
	e := c.endpoint
	e.mu.Lock()
	defer e.mu.Unlock()
	if !answer.resumed {
		e.session.restart()
	}
	if !answer.resumed && c.config.Expired != nil {
		e.session.discard(c.config.Expired)
		e.wakeSenders()
	}
	if err := e.session.resume(answer.received); err != nil {
		return err
	}
	if answer.resumed {
		if _, err := e.session.acknowledge(answer.consumed); err != nil {
			return err
		}
		e.wakeSenders()
	}
	c.incarnation = answer.incarnation
	renewed := e.link != nil && answer.resumed
	e.attach(l, answer)
	if err := l.established(); err != nil {
		return err
	}
	server := answer.identity
	c.log.Info("connected", "server", server, "resumed", answer.resumed)
	if !renewed {
		resumed := answer.resumed
		e.notifyLocked(func(ctx context.Context) { c.config.Handler.Connected(ctx, server, resumed) })
	}
	return nil
}
