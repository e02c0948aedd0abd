package transfer

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// maxStreams bounds the streams of a link, including closed ones.
	maxStreams = 4096
	// heartbeatSize exceeds a jumbo frame, so that a path that drops large packets stalls the
	// heartbeats as it stalls the streams.
	heartbeatSize = 10 << 10
)

// Link is one end of the connection between the two nodes of a move. Its methods may be called from
// any goroutine.
type Link struct {
	port    *Port
	attempt string
	peer    string         // id of the other node
	target  netip.AddrPort // valid only on the source

	ctx       context.Context // ends with the link
	cancel    context.CancelCauseFunc
	running   sync.WaitGroup
	connected chan struct{}
	limiter   limiter
	sent      atomic.Int64

	mu       sync.Mutex
	secret   string
	redeemed bool // the ticket is used, and secret is that of the streams
	control  *tlsConn
	slots    map[string]*slot
}

// slot is the rendezvous between an incoming connection and the Stream call with the same name.
// Either may happen first.
type slot struct {
	claimed  bool          // by Stream
	admitted bool          // by the listener
	ready    chan struct{} // closed when stream is set
	stream   *stream
}

func newLink(port *Port, attempt, peer, secret string) *Link {
	l := &Link{port: port, attempt: attempt, peer: peer, secret: secret, connected: make(chan struct{}), slots: map[string]*slot{}}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	return l
}

// Stream returns one end of a connection, whose other end the peer gets for the same name. On the
// target it waits for the source's call; the source does not wait for the target's. Each name can
// be used once, and has at most 255 bytes.
//
// The connection supports CloseWrite. Read returns io.EOF only if the peer has closed it; after a
// failure, errors have cluster.CauseInterrupted.
func (l *Link) Stream(ctx context.Context, name string) (net.Conn, error) {
	s, err := l.claim(name)
	if err != nil {
		return nil, err
	}
	if l.target.IsValid() {
		if err := l.dialStream(ctx, name); err != nil {
			return nil, err
		}
	}
	select {
	case <-s.ready:
		return s.stream, nil
	case <-l.Done():
		return nil, l.Err()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Limit bounds the bytes per second that this end writes to all its streams together. Zero lifts
// the limit, also for writes that are waiting.
func (l *Link) Limit(bytesPerSecond int64) { l.limiter.set(bytesPerSecond) }

// Sent returns the number of bytes that this end has written to its streams.
func (l *Link) Sent() int64 { return l.sent.Load() }

// Done is closed when either end has closed the link, or within 15 s after it broke or stalled.
func (l *Link) Done() <-chan struct{} { return l.ctx.Done() }

// Err returns nil until Done is closed, and then an error with cluster.CauseInterrupted.
func (l *Link) Err() error { return context.Cause(l.ctx) }

// Close ends the link and its streams. The peer can still read what it has received, for a second.
func (l *Link) Close() error {
	l.end(errors.New("the link between the nodes is closed"))
	l.abortStreams()
	l.running.Wait()
	return nil
}

func (l *Link) end(reason error) {
	l.mu.Lock()
	l.cancel(interrupted(reason))
	if l.control != nil {
		l.control.abort()
	}
	l.mu.Unlock()
	l.port.forget(l)
}

func (l *Link) abortStreams() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.slots {
		if s.stream != nil {
			s.stream.abort()
		}
	}
}

// slot returns a name's slot, which it creates if necessary. The caller holds mu.
func (l *Link) slot(name string) (*slot, error) {
	if l.slots[name] == nil {
		if len(l.slots) == maxStreams {
			return nil, fmt.Errorf("%w: a move has at most %d streams", cluster.ErrTooLarge, maxStreams)
		}
		l.slots[name] = &slot{ready: make(chan struct{})}
	}
	return l.slots[name], nil
}

func (l *Link) claim(name string) (*slot, error) {
	if !validField(name) {
		return nil, fmt.Errorf("%w: the name of a stream must have 1 to %d bytes", cluster.ErrInvalid, maxField)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, err := l.slot(name)
	if err := cmp.Or(l.Err(), err); err != nil {
		return nil, err
	}
	if s.claimed {
		return nil, fmt.Errorf("stream %q: %w", name, cluster.ErrExists)
	}
	s.claimed = true
	return s, nil
}

func (l *Link) dialStream(ctx context.Context, name string) error {
	dialing, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	conn, _, err := l.port.dial(dialing, l.target, l.peer, hello{attempt: l.attempt, secret: l.secret, stream: name})
	if err != nil {
		// The target has accepted the link, so even a refusal means that it has ended since.
		return cmp.Or(context.Cause(ctx), l.Err(), interrupted(fmt.Errorf("open stream %q: %v", name, err)))
	}
	l.attach(name, conn)
	return nil
}

// admit validates a hello from an authenticated node, and returns the secret for streams.
func (l *Link) admit(peer string, h hello) (secret string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	matches := subtle.ConstantTimeCompare([]byte(h.secret), []byte(l.secret)) == 1
	if !matches || peer != l.peer || l.Err() != nil || l.redeemed != (h.stream != "") {
		return "", errNoTicket
	}
	if !l.redeemed {
		l.redeemed, l.secret = true, rand.Text()
		return l.secret, nil
	}
	s, err := l.slot(h.stream)
	if err != nil {
		return "", err
	}
	if s.admitted {
		return "", errors.New("the name of the stream is used")
	}
	s.admitted = true
	return l.secret, nil
}

// attach takes over the connection of a stream, or the control connection if name is empty.
func (l *Link) attach(name string, conn *tlsConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.Err() != nil:
		conn.abort()
	case name == "":
		l.start(conn)
	default:
		s := l.slots[name]
		s.stream = newStream(l, conn)
		close(s.ready)
	}
}

// start begins the heartbeats. The caller holds mu, or has the only reference to the link.
func (l *Link) start(control *tlsConn) {
	l.control = control
	close(l.connected)
	l.running.Go(func() { l.sendHeartbeats(control) })
	l.running.Go(func() { l.watchHeartbeats(control) })
}

func (l *Link) expire() {
	select {
	case <-l.connected:
	case <-l.Done():
	case <-time.After(l.port.timeouts.ticket):
		l.end(fmt.Errorf("the source did not connect within %s", l.port.timeouts.ticket))
	}
}

func (l *Link) sendHeartbeats(control *tlsConn) {
	heartbeat := make([]byte, heartbeatSize)
	for wait.Sleep(l.ctx, l.port.timeouts.heartbeat) == nil {
		if _, err := control.Write(heartbeat); err != nil {
			return // watchHeartbeats fails too
		}
	}
}

func (l *Link) watchHeartbeats(control *tlsConn) {
	heartbeat, peer := make([]byte, heartbeatSize), control.ConnectionState().PeerCertificates[0]
	for {
		_ = control.SetReadDeadline(time.Now().Add(l.port.timeouts.silence))
		_, err := io.ReadFull(control, heartbeat)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			l.end(fmt.Errorf("the other node has not answered for %s; check the network between the nodes, and its MTU", l.port.timeouts.silence))
			break
		}
		if err != nil {
			l.end(errors.New("the other node has closed the link, or its launcher has stopped"))
			time.AfterFunc(l.port.timeouts.linger, l.abortStreams) // its last message may say why
			return
		}
		if err := l.port.config.Admit(peer); err != nil {
			l.end(fmt.Errorf("the other node's certificate is no longer accepted: %w", err))
			break
		}
	}
	l.abortStreams()
}
