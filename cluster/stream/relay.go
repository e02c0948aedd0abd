package stream

import (
	"context"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
)

// Duplex is a connection whose directions end separately, such as a net.TCPConn.
type Duplex interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// Relay copies between the node's end of a stream and conn until both directions have ended, and
// closes conn. The end of one direction is passed on as a half-close.
func (e Ends) Relay(ctx context.Context, conn Duplex) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { Abort(conn) })()
	sent := make(chan struct{})
	go func() { // it ends with the stream at the latest
		defer close(sent)
		if _, err := io.Copy(conn, e.Input); err == nil {
			_ = conn.CloseWrite()
		}
	}()
	if _, err := io.Copy(e.Output, conn); err != nil {
		return fmt.Errorf("%w: the connection to the instance broke: %w", cluster.ErrUnavailable, err)
	}
	if err := e.endOutput(); err != nil {
		return err
	}
	<-sent
	if ctx.Err() != nil {
		Abort(conn)
	}
	return nil
}

// Abort closes a connection with a reset, so that its peer does not take what it has received for
// complete.
func Abort(conn io.Closer) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}
