package transfer

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
)

// batchSize is the most that one system call reads or writes.
const batchSize = 256 << 10

// errCut replaces the end of a TCP connection, which crypto/tls would take for an orderly one.
var errCut = errors.New("the peer closed it unexpectedly")

// tlsConn is a TLS connection that handles many records in each call. crypto/tls alone makes a
// system call for each record of 16 KiB, and returns one record from each Read.
type tlsConn struct {
	*tls.Conn
	socket  *socket
	reading sync.Mutex
}

func newTLSConn(raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config) *tlsConn {
	s := &socket{Conn: raw}
	return &tlsConn{Conn: side(s, config), socket: s}
}

// Read waits for one record, and adds those that have already arrived.
func (c *tlsConn) Read(b []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	n, err := c.Conn.Read(b)
	if c.socket.in == nil && n >= 16<<10 { // only bulk data is worth a buffer
		c.socket.in = bufio.NewReaderSize(c.socket.Conn, batchSize)
	}
	if err != nil || c.socket.in == nil {
		return n, err
	}
	c.socket.draining = true
	for more := 0; n < len(b) && err == nil; n += more {
		more, err = c.Conn.Read(b[n:]) // the next Read repeats a real error
	}
	c.socket.draining = false
	return n, nil
}

// Write sends the records of b together. It must not be called concurrently.
func (c *tlsConn) Write(b []byte) (int, error) {
	if len(b) <= 16<<10 {
		return c.Conn.Write(b)
	}
	c.socket.hold()
	_, err := c.Conn.Write(b)
	if err := errors.Join(err, c.socket.flush()); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Close tells the peer that the data is complete, unless a Write is in progress.
func (c *tlsConn) Close() error {
	if !c.socket.writing.TryLock() {
		return c.socket.Close()
	}
	c.socket.writing.Unlock()
	return c.Conn.Close()
}

// abort closes the connection at once. The peer's Read fails with errCut.
func (c *tlsConn) abort() { c.socket.Close() }

// socket is the TCP connection below a tlsConn.
type socket struct {
	net.Conn

	in       *bufio.Reader
	draining bool // Read does not wait

	writing sync.Mutex
	holding bool // Write appends to out
	out     []byte
	failed  error // of a flush, which may have written part of a record
}

func (s *socket) Read(b []byte) (n int, err error) {
	switch {
	case s.in == nil:
		n, err = s.Conn.Read(b)
	case s.draining && s.in.Buffered() == 0:
		return 0, os.ErrDeadlineExceeded // crypto/tls can continue after a timeout
	default:
		n, err = s.in.Read(b)
	}
	if err == io.EOF {
		err = errCut
	}
	return n, err
}

func (s *socket) Write(b []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	switch {
	case s.failed != nil:
		return 0, s.failed
	case s.holding:
		s.out = append(s.out, b...)
		return len(b), nil
	}
	return s.Conn.Write(b)
}

func (s *socket) hold() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.holding = true
}

func (s *socket) flush() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.failed == nil {
		_, s.failed = s.Conn.Write(s.out)
	}
	s.holding, s.out = false, s.out[:0]
	return s.failed
}
