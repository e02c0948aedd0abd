package egress

import (
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// This file serves sandboxes on QEMU's user network (ADR 96). QEMU starts a program for each
// connection of the guest to [Address]. That program passes the connection's file descriptor to the
// proxy and exits.

const (
	maxConnections = 256 // each takes one of QEMU's file descriptors
	handOverLimit  = 5 * time.Second
)

// HandOver passes a connection to the proxy at socket. If no proxy is listening, it answers the
// guest with HTTP status 503.
func HandOver(conn *os.File, socket string) {
	proxy, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err == nil {
		defer proxy.Close()
		_ = proxy.SetDeadline(time.Now().Add(handOverLimit)) // fails only if the write does too
		_, _, err = proxy.WriteMsgUnix([]byte{0}, unix.UnixRights(int(conn.Fd())), nil)
	}
	if err != nil {
		unavailable(conn, "the VM has no supervisor; run `ccloudvm start` on the host")
	}
}

func unavailable(guest io.Writer, why string) {
	fmt.Fprintf(guest, "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s\n", len(why)+1, why)
}

// Listen returns a listener for the connections of [HandOver]. It replaces an old socket.
func Listen(socket string) (net.Listener, error) {
	os.Remove(socket)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	return &listener{l, make(chan struct{}, maxConnections)}, nil
}

type listener struct {
	*net.UnixListener
	slots chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		from, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		conn, ok := receive(from)
		if !ok {
			continue
		}
		select {
		case l.slots <- struct{}{}:
			return &counted{conn, sync.OnceFunc(func() { <-l.slots })}, nil
		default:
			unavailable(conn, fmt.Sprintf("the VM has reached its limit of %d connections", maxConnections))
			conn.Close()
		}
	}
}

// receive reads a connection's file descriptor from a Unix socket, and closes that socket.
func receive(from *net.UnixConn) (halfCloser, bool) {
	defer from.Close()
	_ = from.SetDeadline(time.Now().Add(handOverLimit)) // fails only if the read does too
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := from.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, false
	}
	messages, _ := unix.ParseSocketControlMessage(control[:n])
	if len(messages) == 0 {
		return nil, false
	}
	fds, _ := unix.ParseUnixRights(&messages[0])
	if len(fds) == 0 {
		return nil, false
	}
	file := os.NewFile(uintptr(fds[0]), "guest")
	defer file.Close()
	conn, _ := net.FileConn(file)
	half, ok := conn.(halfCloser)
	return half, ok
}

// A halfCloser is a TCP or Unix connection.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// counted is a connection that frees its slot when it is closed.
type counted struct {
	halfCloser
	release func()
}

func (c *counted) Close() error {
	c.release()
	return c.halfCloser.Close()
}
