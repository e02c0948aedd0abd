package vm

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Buffer sizes between QEMU and the relay. The defaults are too small, and limit the throughput.
// Larger ones would lengthen the guest's pause, because buffered data must be sent during it.
const (
	relayBuffer = 1 << 20
	sendBuffer  = 2 << 20
)

// relays copy between QEMU's sockets and the streams to another node.
type relays struct {
	mu    sync.Mutex
	conns []net.Conn
}

// open opens a stream, and returns a socket for QEMU that is relayed to it.
func (r *relays) open(ctx context.Context, streams driver.Streams, name string, hangUp bool) (*os.File, error) {
	stream, err := streams(ctx, name)
	if err != nil {
		return nil, err
	}
	ours, its, err := socketPair()
	if err != nil {
		return nil, errors.Join(err, stream.Close())
	}
	setSendBuffer(its)
	r.join(ours, stream, hangUp)
	return its, nil
}

// join relays in both directions until cut. Without hangUp, QEMU is not told when the stream ends.
func (r *relays) join(local, stream net.Conn, hangUp bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, local, stream)
	if socket, is := local.(syscall.Conn); is {
		setSendBuffer(socket)
	}
	go func() {
		if relay(stream, local) != nil && hangUp {
			local.Close()
		}
		closeWrite(stream)
	}()
	go func() {
		if relay(local, stream); hangUp {
			local.Close()
		}
	}()
}

// setSendBuffer exceeds net.core.wmem_max. If that is not permitted, the relay is only slower.
func setSendBuffer(socket syscall.Conn) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer) })
	}
}

func relay(to io.Writer, from io.Reader) error {
	// The wrappers hide ReadFrom and WriteTo, which would use a small buffer.
	_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, relayBuffer))
	return err
}

// cut closes all sockets and streams, which frees a QEMU that waits for one.
func (r *relays) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, conn := range r.conns {
		go conn.Close() // closing a stalled TLS connection blocks
	}
	r.conns = nil
}

func closeWrite(conn net.Conn) {
	if half, able := conn.(interface{ CloseWrite() error }); able {
		_ = half.CloseWrite() // the peer notices a broken connection by itself
	}
}

func closeAll(files []*os.File) {
	for _, file := range files {
		file.Close()
	}
}

func socketPair() (ours net.Conn, its *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	first, its := os.NewFile(uintptr(pair[0]), "socket"), os.NewFile(uintptr(pair[1]), "socket")
	defer first.Close()
	if ours, err = net.FileConn(first); err != nil {
		return nil, nil, errors.Join(err, its.Close())
	}
	return ours, its, nil
}

// privateSocket returns a listening socket that nobody else can reach, and a number of connections
// that wait in its queue.
func privateSocket(connections int) (listener *os.File, conns []net.Conn, err error) {
	directory, err := os.MkdirTemp("", "ciao-nbd-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(directory)
	opened, err := os.Open(directory)
	if err != nil {
		return nil, nil, err
	}
	defer opened.Close()
	address := &net.UnixAddr{Net: "unix", Name: filepath.Join("/proc/self/fd", strconv.Itoa(int(opened.Fd())), "nbd")} // see carrier.short
	listening, err := net.ListenUnix("unix", address)
	if err != nil {
		return nil, nil, err
	}
	defer listening.Close()
	for err == nil && len(conns) < connections {
		var conn net.Conn
		if conn, err = net.DialUnix("unix", nil, address); err == nil {
			conns = append(conns, conn)
		}
	}
	if err == nil {
		listener, err = listening.File()
	}
	if err != nil {
		for _, conn := range conns {
			conn.Close()
		}
		return nil, nil, err
	}
	return listener, conns, nil
}
