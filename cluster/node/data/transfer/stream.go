package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
)

// stream is a connection of a link. It applies the link's limit, and classifies errors.
type stream struct {
	net.Conn // hides the other methods of conn
	conn     *tlsConn
	link     *Link
	closed   chan struct{}
	close    func() // closes closed, once

	writing sync.Mutex
	debt    debt // of the previous write
}

func newStream(link *Link, conn *tlsConn) *stream {
	closed := make(chan struct{})
	return &stream{Conn: conn, conn: conn, link: link, closed: closed, close: sync.OnceFunc(func() { close(closed) })}
}

func (s *stream) Read(b []byte) (int, error) {
	n, err := s.conn.Read(b)
	return n, s.classify(err)
}

// Write applies each piece's delay before the next piece, so an idle stream does not wait for the
// busy ones.
func (s *stream) Write(b []byte) (written int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for written < len(b) && err == nil {
		s.debt.wait(s.closed)
		var n int
		n, s.debt = s.link.limiter.take(min(len(b)-written, batchSize))
		n, err = s.conn.Write(b[written : written+n])
		written += n
		s.link.sent.Add(int64(n))
	}
	return written, s.classify(err)
}

// CloseWrite makes the peer's Read return io.EOF.
func (s *stream) CloseWrite() error { return s.classify(s.conn.CloseWrite()) }

func (s *stream) Close() error {
	s.close()
	_ = s.conn.Close() // it fails if the peer has closed first
	return nil
}

// abort closes the stream without an orderly end.
func (s *stream) abort() {
	s.close()
	s.conn.abort()
}

func (s *stream) classify(err error) error {
	if err == nil || err == io.EOF || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return cmp.Or(s.link.Err(), interrupted(fmt.Errorf("the connection between the nodes broke: %w", err)))
}
