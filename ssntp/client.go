package ssntp

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"
)

// Handler receives a client's events, from one goroutine and in order. While it blocks, the hub
// holds back frames, and then answers their senders with Undeliverable.
type Handler interface {
	// Connected: there is a connection. If resumed is false, the server does not know this client,
	// because it has restarted or is another one: send it the whole state again.
	Connected(ctx context.Context, server Identity, resumed bool)
	// Disconnected: the connection is lost. The client reconnects by itself.
	Disconnected(ctx context.Context, reason error)
	// Receive gets every frame for this client.
	Receive(ctx context.Context, f Frame)
}

// ClientConfig configures a client. Addresses, Certificate, Roots and Handler are required.
type ClientConfig struct {
	// Addresses are the servers as host:port. They are dialled a twentieth of Limits.Handshake
	// apart, the last working one first, and the first to complete the TLS handshake gets the
	// session. The server's certificate must have the host's name, unless ServerName is given.
	Addresses []string
	// More, if not nil, returns further addresses, which are tried before Addresses. It is called
	// before each attempt, and never while the client is connected.
	More       func() []string
	ServerName string
	// Certificate returns the client's own certificate. It is called at every dial and every
	// Limits.Recheck. A connection with a new certificate takes over the session without a gap. The
	// client warns if there is no new one after two thirds of the lifetime. The identity must not
	// change.
	Certificate func() (*tls.Certificate, error)
	// Roles are the roles to use, among those of the certificate; zero means all.
	Roles Role
	Roots *x509.CertPool
	// CurrentRoots, if not nil, replaces Roots. It is called at every dial.
	CurrentRoots func() *x509.CertPool
	// Admit may refuse a server with a valid certificate, for example a revoked one. It is called
	// at every handshake, and every Limits.Recheck for the present connection.
	Admit   func(server Identity, certificate *x509.Certificate) error
	Handler Handler
	// Expired, if not nil, selects the unacknowledged frames to drop when a server does not resume
	// the session. The others are sent to that server. It must not call the client.
	Expired func(Frame) bool
	Limits  Limits
	Logger  *slog.Logger // nil logs nothing
	// Time is the wall clock, which only decides whether certificates are valid; nil is time.Now.
	Time func() time.Time
	// Dial opens the transport; nil dials TCP. Calls for different addresses may overlap.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Client keeps a session with one of its servers. Its methods may be called
// from any goroutine.
type Client struct {
	config   ClientConfig
	limits   Limits
	identity Identity
	session  ID
	log      *slog.Logger
	endpoint *endpoint

	// Only Run's goroutine uses the fields below.
	incarnation ID
	epoch       uint64
	current     *target // of the present or the last connection
}

// NewClient checks the configuration and loads the certificate once.
func NewClient(config ClientConfig) (*Client, error) {
	if config.Certificate == nil || config.Roots == nil && config.CurrentRoots == nil || config.Handler == nil {
		return nil, errors.New("ssntp: a client needs Certificate, Roots and Handler")
	}
	if len(config.Addresses) == 0 {
		return nil, errors.New("ssntp: a client needs the address of a server, as host:port")
	}
	for _, address := range config.Addresses {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, fmt.Errorf("ssntp: server address %q is not host:port: %w", address, err)
		}
	}
	limits := config.Limits.withDefaults()
	if err := limits.validate(); err != nil {
		return nil, err
	}
	_, identity, err := loadCertificate(config.Certificate)
	if err != nil {
		return nil, err
	}
	if config.Roles&^identity.Roles != 0 {
		return nil, fmt.Errorf("ssntp: cannot use the role %v: the certificate is for %v", config.Roles, identity)
	}
	if config.Roles != 0 {
		identity.Roles = config.Roles
	}
	c := &Client{config: config, limits: limits, identity: identity, session: NewID(), log: cmp.Or(config.Logger, slog.New(slog.DiscardHandler))}
	c.endpoint = newEndpoint(identity.ID, &c.limits)
	if c.config.Dial == nil {
		c.config.Dial = dialTCP
	}
	if c.config.Time == nil {
		c.config.Time = time.Now
	}
	return c, nil
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	var dialer net.Dialer
	return dialer.DialContext(ctx, "tcp", address)
}

// Identity is the client's own.
func (c *Client) Identity() Identity { return c.identity }

// Connected reports whether the client has a connection to a server now.
func (c *Client) Connected() bool {
	c.endpoint.mu.Lock()
	defer c.endpoint.mu.Unlock()
	return c.endpoint.link != nil
}

// Run keeps the session until ctx ends. Then it sends what is queued, for at most Limits.Drain,
// says goodbye, waits for all its goroutines and returns nil. It returns ErrSuperseded if another
// process with the same identity took over. It retries after every other error. Call it once.
func (c *Client) Run(ctx context.Context) error {
	handling, stop := context.WithCancel(context.WithoutCancel(ctx))
	c.endpoint.begin(func(a *arrival) { c.handle(handling, a) })
	err := c.keepConnected(ctx)
	c.endpoint.finish(ErrClosed, 0)
	stop()
	c.endpoint.awaitRest()
	return err
}

// Send queues a frame. It blocks while the queue is full, until ctx ends. Without a connection the
// frame waits for the next one. A frame without a destination goes to the receivers in its rule. A
// droppable frame replaces a waiting one with the same operand, and is dropped if the queue is
// full. Nil means that the frame is queued; if the hub cannot deliver it, Receive gets an
// Undeliverable. Errors are ErrNotAuthorized, ErrTooLarge, ErrClosed, or the cause of ctx.
func (c *Client) Send(ctx context.Context, f Frame) error {
	rule, err := f.sendable(c.identity.Roles, c.limits.Payload)
	if err != nil {
		return err
	}
	// The hub knows the source, so leaving it out saves bytes.
	f.Source, f.Message = ID{}, 0
	if f.Trace != nil {
		f.Trace = f.Trace.arrived(c.identity.ID, time.Now())
	}
	if rule.Droppable {
		if err := c.endpoint.push(f, true); err != errQueueFull {
			return err
		}
		return nil
	}
	return c.endpoint.pushWait(ctx, f)
}

// handle handles one arrival. Calls do not overlap.
func (c *Client) handle(ctx context.Context, a *arrival) {
	if a.change != nil {
		a.change(ctx)
		return
	}
	f := a.frame
	rule := ruleOf(f.Operand)
	switch {
	case rule == nil:
		c.log.Debug("skipped a frame of an unknown operand", "operand", f.Operand, "source", f.Source)
	case rule.To&c.identity.Roles == 0, !f.Destination.IsZero() && f.Destination != c.identity.ID:
		c.log.Warn("skipped a frame that is not for this client", "operand", f.Operand, "source", f.Source, "destination", f.Destination)
	default:
		if f.Trace != nil {
			f.Trace = f.Trace.arrived(c.identity.ID, time.Now())
		}
		c.config.Handler.Receive(ctx, f)
	}
}
