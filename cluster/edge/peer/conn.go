package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// Deadlines, before they are stretched by the time scale.
const (
	dialTimeout = 4 * time.Second  // with the handshake; allows for two lost SYNs
	callTimeout = 30 * time.Second // a Stop waits for the container's grace period
)

// Scale stretches deadlines for slow machines. Values below 1 mean 1.
type Scale float64

// Of returns a stretched duration.
func (s Scale) Of(d time.Duration) time.Duration {
	return time.Duration(float64(d) * max(1, float64(s)))
}

// Ref names a member and its address.
type Ref struct {
	ID      string     `json:"id"`
	Address netip.Addr `json:"address"`
}

// ErrOtherMember means that an address now belongs to another member of the edge.
var ErrOtherMember = errors.New("another member has its address now")

// ErrBusy means that a member rejected a request because of a limit, without acting on it.
var ErrBusy = edgeapi.Errorf(cluster.ErrUnavailable, "it is busy; try again")

// Dialer opens connections to members.
type Dialer struct {
	Identity *Identity // nil for Join
	// Source, if set, is the local address of connections. Members know each other by it.
	Source netip.Addr
	Scale  Scale
	// Dial replaces TCP in tests.
	Dial func(context.Context, netip.AddrPort) (net.Conn, error)
}

// Conn is one connection to a member, for one request at a time.
//
// It separates the two kinds of failure. If [Dialer.Open] fails, nothing was sent. If a request
// fails with anything but [ErrBusy] or a refusal, the member may have acted on it, or may still.
// There is no pool and no automatic retry, which would blur that line.
type Conn struct {
	Ref
	http interface {
		http.RoundTripper
		io.Closer
	}
	scale Scale
}

// Open connects to the member with an id, or to any member if the id is empty.
func (d Dialer) Open(ctx context.Context, to Ref) (*Conn, error) {
	var id string
	conn, err := d.open(ctx, to.Address, func(chain []*x509.Certificate) (err error) {
		if id, err = d.Identity.verify(chain); err == nil && to.ID != "" && id != to.ID {
			return ErrOtherMember
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	conn.ID = id
	return conn, nil
}

func (d Dialer) open(ctx context.Context, address netip.Addr, verify func([]*x509.Certificate) error) (*Conn, error) {
	if !Usable(address) {
		return nil, errors.New("not a unicast address")
	}
	ctx, cancel := context.WithTimeout(ctx, d.Scale.Of(dialTimeout))
	defer cancel()
	security := &tls.Config{
		MinVersion: tls.VersionTLS13,
		// Members are known by their keys, not by host names: verify does the checking.
		InsecureSkipVerify: true,
		VerifyConnection:   func(state tls.ConnectionState) error { return verify(state.PeerCertificates) },
	}
	if d.Identity != nil {
		security.Certificates = []tls.Certificate{d.Identity.certificate}
	}
	target := netip.AddrPortFrom(address, edgeapi.Port)
	transport := &http.Transport{
		DialContext:            func(ctx context.Context, _, _ string) (net.Conn, error) { return d.dial(ctx, target) },
		TLSClientConfig:        security,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxHeader,
	}
	conn, err := transport.NewClientConn(ctx, "https", target.String())
	if err != nil {
		return nil, plain(err)
	}
	return &Conn{Ref: Ref{Address: address}, http: conn, scale: d.Scale}, nil
}

func (d Dialer) dial(ctx context.Context, target netip.AddrPort) (net.Conn, error) {
	if d.Dial != nil {
		return d.Dial(ctx, target)
	}
	var dialer net.Dialer
	if d.Source.IsValid() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(d.Source, 0))
	}
	return dialer.DialContext(ctx, "tcp", target.String())
}

// Close closes the connection.
func (c *Conn) Close() { _ = c.http.Close() }

// post returns a response with the status 200.
func (c *Conn) post(ctx context.Context, path string, value any) (*http.Response, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://member"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := c.http.RoundTrip(request)
	if err != nil {
		return nil, unanswered(err)
	}
	if response.StatusCode == http.StatusOK {
		return response, nil
	}
	c.Close() // first, so that the body is not drained
	_ = response.Body.Close()
	if response.StatusCode == http.StatusTooManyRequests {
		return nil, ErrBusy
	}
	return nil, unanswered(fmt.Errorf("HTTP status %d", response.StatusCode))
}

// Call makes one request to a route of [Handle], and reads at most limit bytes of its answer.
func Call[T any](ctx context.Context, c *Conn, path string, request any, limit int64) (zero T, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.scale.Of(callTimeout))
	defer cancel()
	response, err := c.post(ctx, path, request)
	if err != nil {
		return zero, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, limit))
	if err != nil {
		return zero, unanswered(err)
	}
	return parseAnswer[T](text)
}

func unanswered(err error) error { return edgeapi.Errorf(cluster.ErrUnavailable, "%v", plain(err)) }

// plain shortens a network error to its cause. The text may quote what the other side sent.
func plain(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	switch {
	case errors.Is(err, ErrOtherMember), errors.Is(err, errOtherEdge):
		return err
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New("timed out")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("connection closed")
	}
	return errors.New(clean(err.Error()))
}
