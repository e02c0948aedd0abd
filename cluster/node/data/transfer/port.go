// Package transfer connects the two nodes of a move. The target listens only while it expects or
// has a link. A link is a control connection with heartbeats, and one more TCP connection for each
// stream, so that no stream waits for another. All use TLS 1.3 with the nodes' certificates.
//
// A ticket admits one link, between the two nodes that it names. Start reading at [Port].
package transfer

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Config configures a [Port]. Node, Roots and Certificate are required.
type Config struct {
	Node  string                // id of this node
	Port  uint16                // 0 chooses a free one
	Roots func() *x509.CertPool // called for each connection
	// Certificate returns the node's own. It is called for each connection, so that it can be
	// renewed.
	Certificate func() (*tls.Certificate, error)
	// Admit may refuse a peer's valid certificate, such as a revoked one. It is also called at each
	// heartbeat.
	Admit func(*x509.Certificate) error
	// Listen and Dial default to the process's network.
	Listen    func(ctx context.Context, network, address string) (net.Listener, error)
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	TimeScale float64 // multiplies all timeouts
	Logger    *slog.Logger
}

// timeouts are those of a Port, after scaling.
type timeouts struct {
	ticket    time.Duration // from Expect until the source connects
	handshake time.Duration // from the dial until the target's answer
	heartbeat time.Duration // period
	silence   time.Duration // without a heartbeat
	linger    time.Duration // for reading what a peer sent before it closed the link
}

// Port is a node's end of all its links. Without links it has no socket and no goroutine.
type Port struct {
	config   Config
	timeouts timeouts

	mu       sync.Mutex
	expected map[string]*Link // by attempt
	listener *listener        // nil while expected is empty
}

// New returns a port that does not listen yet.
func New(config Config) *Port {
	if config.Listen == nil {
		config.Listen = new(net.ListenConfig).Listen
	}
	if config.Dial == nil {
		config.Dial = new(net.Dialer).DialContext
	}
	if config.Admit == nil {
		config.Admit = func(*x509.Certificate) error { return nil }
	}
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	scaled := func(d time.Duration) time.Duration { return time.Duration(float64(d) * cmp.Or(config.TimeScale, 1)) }
	return &Port{
		config:   config,
		expected: map[string]*Link{},
		timeouts: timeouts{
			ticket:    scaled(task.MoveIdle),
			handshake: scaled(10 * time.Second),
			heartbeat: 2 * time.Second, // the peer may have a smaller scale
			silence:   scaled(14 * time.Second),
			linger:    scaled(time.Second),
		},
	}
}

// Expect opens the port for the source of a ticket, and returns the target's end of the link and
// the port's number. The link ends unless the source connects within [task.MoveIdle]. The caller
// must close it.
func (p *Port) Expect(attempt string, ticket task.Ticket) (*Link, uint16, error) {
	if err := p.checkTicket(attempt, ticket, ticket.To); err != nil {
		return nil, 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.expected[attempt] != nil {
		return nil, 0, fmt.Errorf("the link of attempt %s: %w", attempt, cluster.ErrExists)
	}
	if p.listener == nil {
		opened, err := p.listen()
		if err != nil {
			return nil, 0, fmt.Errorf("%w: the target cannot listen on TCP port %d: %w; free the port, or set launcher.move_port in its cluster file",
				cluster.ErrUnavailable, p.config.Port, err)
		}
		p.listener = opened
	}
	link := newLink(p, attempt, ticket.From, ticket.Secret)
	p.expected[attempt] = link
	link.running.Go(link.expire)
	return link, p.listener.port, nil
}

// Connect returns the source's end of a link. The context applies only to connecting. The caller
// must close the link.
func (p *Port) Connect(ctx context.Context, attempt string, ticket task.Ticket, to netip.AddrPort) (*Link, error) {
	if err := p.checkTicket(attempt, ticket, ticket.From); err != nil {
		return nil, err
	}
	if !to.IsValid() {
		return nil, fmt.Errorf("%w: the target has no address", cluster.ErrInvalid)
	}
	control, secret, err := p.dial(ctx, to, ticket.To, hello{attempt: attempt, secret: ticket.Secret})
	if err != nil {
		return nil, err
	}
	link := newLink(p, attempt, ticket.To, secret)
	link.target = to
	link.start(control)
	return link, nil
}

// checkTicket validates a ticket. local is the end of the ticket (From or To) that must be this
// node.
func (p *Port) checkTicket(attempt string, ticket task.Ticket, local string) error {
	switch {
	case !validField(attempt) || !validField(ticket.Secret) || ticket.From == "" || ticket.To == "" || ticket.From == ticket.To:
		return fmt.Errorf("%w: a ticket needs an attempt, a secret and two nodes", cluster.ErrInvalid)
	case local != p.config.Node:
		return fmt.Errorf("%w: the ticket is for node %s, but this is node %s", cluster.ErrInvalid, local, p.config.Node)
	}
	return nil
}

// forget removes a link that has ended, and closes the port after the last one.
func (p *Port) forget(link *Link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.expected[link.attempt] != link {
		return
	}
	if delete(p.expected, link.attempt); len(p.expected) == 0 {
		p.listener.close()
		p.listener = nil
	}
}

// dial opens a connection to a node, and returns it with the link's secret.
func (p *Port) dial(ctx context.Context, to netip.AddrPort, node string, h hello) (*tlsConn, string, error) {
	limited, cancel := context.WithTimeout(ctx, p.timeouts.handshake)
	defer cancel()
	raw, err := p.config.Dial(limited, "tcp", to.String())
	if err != nil {
		return nil, "", cmp.Or(context.Cause(ctx), unreachable(to, err))
	}
	stop := context.AfterFunc(limited, func() { raw.Close() })
	conn := newTLSConn(raw, tls.Client, p.clientTLS(node))
	secret, err := h.exchange(conn)
	if !stop() {
		return nil, "", cmp.Or(context.Cause(ctx), unreachable(to, context.DeadlineExceeded))
	}
	if err == nil {
		return conn, secret, nil
	}
	raw.Close()
	err = fmt.Errorf("connect to the target at %s: %w", to, err)
	if errors.Is(err, cluster.ErrPermission) {
		return nil, "", err
	}
	return nil, "", interrupted(err)
}

// unreachable explains a failed dial. Only a refused one is worth repeating: the target's launcher
// may have restarted.
func unreachable(to netip.AddrPort, err error) error {
	reason := err.Error()
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		reason = errno.Error()
	} else if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		reason = "no answer"
	}
	explained := fmt.Errorf("%w: cannot reach the target at %s (%s); open TCP port %d between the nodes in their firewalls",
		cluster.ErrUnavailable, to, reason, to.Port())
	if errors.Is(err, syscall.ECONNREFUSED) {
		return cluster.WithCause(explained, cluster.CauseInterrupted)
	}
	return explained
}

// interrupted wraps an error after which another attempt may succeed.
func interrupted(err error) error {
	if !errors.Is(err, cluster.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	return cluster.WithCause(err, cluster.CauseInterrupted)
}
