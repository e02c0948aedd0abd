package egress

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/internal/duplex"
)

const (
	maxHeader = 64 << 10
	idleLimit = 2 * time.Minute // for a connection without a request
)

// discard keeps a guest from filling the supervisor's log with protocol errors.
var discard = log.New(io.Discard, "", 0)

// serve serves HTTP on the listener's connections until ctx ends.
func serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	server := &http.Server{
		Handler: handler, ErrorLog: discard, MaxHeaderBytes: maxHeader, ReadHeaderTimeout: idleLimit, IdleTimeout: idleLimit,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	context.AfterFunc(ctx, func() { server.Close() })
	return server.Serve(l)
}

// serveConn serves HTTP on one connection, until that is closed or ctx ends.
func serveConn(ctx context.Context, conn net.Conn, handler http.Handler) {
	serveTLS(ctx, conn, nil, handler)
}

// serveTLS is serveConn with TLS, unless config is nil.
func serveTLS(ctx context.Context, conn net.Conn, config *tls.Config, handler http.Handler) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn = &guestConn{conn, conn, cancel}
	if config != nil {
		conn = tls.Server(conn, config)
	}
	_ = serve(ctx, &oneConn{ctx, conn}, handler) // the error says only that it has ended
}

// hijack answers CONNECT, and takes its connection over, including what was read ahead.
func hijack(w http.ResponseWriter) (net.Conn, error) {
	client, buffer, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	return &guestConn{client, io.MultiReader(io.LimitReader(buffer, int64(buffer.Reader.Buffered())), client), func() {}}, nil
}

// guestConn is a connection that has its own reader, and reports its end.
type guestConn struct {
	net.Conn
	from   io.Reader
	closed func()
}

func (c *guestConn) Read(p []byte) (int, error) { return c.from.Read(p) }
func (c *guestConn) CloseWrite() error          { return duplex.CloseWrite(c.Conn) }

func (c *guestConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}

// oneConn is a listener that yields one connection, and then blocks until its context ends.
type oneConn struct {
	ctx  context.Context
	conn net.Conn
}

func (l *oneConn) Accept() (conn net.Conn, _ error) {
	if conn, l.conn = l.conn, nil; conn != nil {
		return conn, nil
	}
	<-l.ctx.Done()
	return nil, net.ErrClosed
}

func (*oneConn) Close() error   { return nil }
func (*oneConn) Addr() net.Addr { return net.TCPAddrFromAddrPort(Address) }
