// Package duplex relays between two connections.
package duplex

import (
	"context"
	"io"
	"net"
)

// Join copies both ways until both directions have ended, or ctx has, and then closes both
// connections. The end of one direction is passed on as a half-close.
func Join(ctx context.Context, a, b net.Conn) {
	closeBoth := func() { a.Close(); b.Close() }
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		pipe(a, b)
	}()
	pipe(b, a)
	<-sent
}

func pipe(to, from net.Conn) {
	if _, err := io.Copy(to, from); err != nil || CloseWrite(to) != nil {
		to.Close()
	}
}

// CloseWrite half-closes a connection, or closes one that does not support that.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return conn.Close()
}
