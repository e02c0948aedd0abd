package stream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/ciaocloud/ciao/cluster"
)

// protocol is the name of the WebSocket protocol that both ends must support. Another version has
// another name.
const protocol = "ciao-stream-1"

// socket is a Conn over a WebSocket.
type socket struct{ conn *websocket.Conn }

func newSocket(conn *websocket.Conn) (Conn, error) {
	if conn.Subprotocol() != protocol {
		// the connection is refused whether or not this arrives
		_ = conn.Close(websocket.StatusPolicyViolation, "the protocol "+protocol+" is needed")
		return nil, fmt.Errorf("%w: the other side does not speak %s", cluster.ErrInvalid, protocol)
	}
	conn.SetReadLimit(MaxData + 1)
	return socket{conn}, nil
}

// Accept turns an HTTP request into a WebSocket connection. If that fails, it has answered the
// request. Check the request's origin before, because the stream begins at once.
func Accept(w http.ResponseWriter, r *http.Request) (Conn, error) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{protocol}, InsecureSkipVerify: true})
	if err != nil {
		return nil, fmt.Errorf("%w: not a request for a WebSocket: %w", cluster.ErrInvalid, err)
	}
	return newSocket(conn)
}

// Dial opens a WebSocket at an https URL. client must use HTTP/1.1; see HTTP1. If the server
// refused, its answer is returned, with up to 1024 bytes of its body.
func Dial(ctx context.Context, client *http.Client, url string, header http.Header) (Conn, *http.Response, error) {
	conn, answer, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: client, HTTPHeader: header, Subprotocols: []string{protocol}})
	if err != nil && answer != nil && answer.StatusCode == http.StatusSwitchingProtocols {
		answer = nil // the server agreed, but with the wrong protocol
	}
	if err != nil {
		return nil, answer, err
	}
	made, err := newSocket(conn)
	return made, nil, err
}

func (s socket) Read(ctx context.Context) (Message, error) {
	kind, data, err := s.conn.Read(ctx)
	switch {
	case ctx.Err() != nil:
		return Message{}, context.Cause(ctx)
	case err != nil:
		return Message{}, left(err)
	case kind != websocket.MessageBinary || len(data) == 0:
		return Message{}, fmt.Errorf("%w: a message of a stream must be binary and have a channel", cluster.ErrInvalid)
	}
	return Message{Channel(data[0]), data[1:]}, nil
}

func (s socket) Write(ctx context.Context, m Message) error {
	data := make([]byte, 1, 1+len(m.Data))
	data[0] = byte(m.Channel)
	err := s.conn.Write(ctx, websocket.MessageBinary, append(data, m.Data...))
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return left(err)
}

func (s socket) Close() {
	_ = s.conn.Close(websocket.StatusNormalClosure, "") // the other side may have closed it first
}

func left(err error) error {
	var closed websocket.CloseError
	if errors.As(err, &closed) && closed.Reason != "" {
		return fmt.Errorf("%w: %s", ErrLeft, closed.Reason)
	}
	return fmt.Errorf("%w: %w", ErrLeft, err)
}

// Path is where a controller accepts nodes. The id of the stream follows.
const Path = "/v1/streams/"

// secretPrefix is that of the header Authorization (RFC 6750).
const secretPrefix = "Bearer "

// SecretOf is the secret that a node's request for a stream carries.
func SecretOf(r *http.Request) string {
	secret, is := strings.CutPrefix(r.Header.Get("Authorization"), secretPrefix)
	if !is {
		return ""
	}
	return secret
}

// Dialer connects a node to controllers.
type Dialer struct {
	Roots func() *x509.CertPool // authorities of the controllers' certificates; asked each time
	// the node's own; asked each time, so that it can be renewed
	Certificate func() (*tls.Certificate, error)
	// may refuse a valid certificate of a controller, for example a revoked one; nil admits all
	Admit func(*x509.Certificate) error
	// Transport opens the TCP connection to an address (host:port); nil uses the process's network.
	Transport func(ctx context.Context, address string) (net.Conn, error)
}

// Dial joins the stream that the controller at address (host:port) has opened for this node.
func (d Dialer) Dial(ctx context.Context, address, id, secret string) (Conn, error) {
	own := d.HTTP()
	// otherwise the connection on which a controller refused would stay open until that closes it
	defer own.CloseIdleConnections()
	conn, _, err := Dial(ctx, &http.Client{Transport: own}, "https://"+address+Path+id, http.Header{"Authorization": {secretPrefix + secret}})
	if err != nil {
		return nil, fmt.Errorf("%w: cannot reach the controller at %s for a stream: %w", cluster.ErrUnavailable, address, err)
	}
	return conn, nil
}

// HTTP returns a client for other requests to controllers, with the same checks. The caller closes
// its idle connections.
func (d Dialer) HTTP() *http.Transport { return &http.Transport{DialTLSContext: d.dialTLS} }

func (d Dialer) dialTLS(ctx context.Context, network, address string) (plain net.Conn, err error) {
	// A dial outlives its request, and a frozen controller accepts connections without answering.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if d.Transport != nil {
		plain, err = d.Transport(ctx, address)
	} else {
		plain, err = new(net.Dialer).DialContext(ctx, network, address)
	}
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // it has just been dialled
	conn := tls.Client(plain, &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: d.Roots(), ServerName: host,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return d.Certificate() },
		VerifyConnection:     d.admit,
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, err
	}
	return conn, nil
}

// admit checks a controller whose certificate is valid.
func (d Dialer) admit(connection tls.ConnectionState) error {
	if d.Admit == nil {
		return nil
	}
	return d.Admit(connection.PeerCertificates[0])
}
