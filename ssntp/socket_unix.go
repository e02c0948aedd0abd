//go:build unix

package ssntp

import "syscall"

// useSocket enables non-blocking writes if the connection has a file descriptor.
func (g *gatherer) useSocket() {
	c, ok := g.Conn.(syscall.Conn)
	if !ok {
		return
	}
	if direct, err := c.SyscallConn(); err == nil {
		g.direct = direct
		g.try = func(fd uintptr) bool {
			g.sent, g.failed = syscall.Write(int(fd), *g.buffer)
			return true
		}
	}
}

// unread says whether data has arrived that nobody has read.
func (g *gatherer) unread() (some bool) {
	if g.direct == nil {
		return false
	}
	err := g.direct.Control(func(fd uintptr) { // Read would wait for another reader
		n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		some = err == nil && n > 0
	})
	return some && err == nil
}
