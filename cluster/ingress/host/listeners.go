package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// listeners are the sockets of the ports 80 and 443. The launcher and its proxies share them, so
// connections wait in their queues while a proxy is replaced.
type listeners struct {
	config Config
	// Plain descriptors, because an os.File would wake the launcher for each connection.
	sockets []int

	refusers []net.Listener // while no proxy is needed
	refusing sync.WaitGroup

	taken   string // the latest message about a port in use
	takenAt time.Time
}

// searchEvery limits how often ownerOf runs, because it scans all of /proc.
const searchEvery = 10 * time.Second

// open gets the sockets from a running proxy, or binds them. It returns a problem, or "".
func (l *listeners) open(ctx context.Context, proxies *supervisor) string {
	if l.sockets == nil {
		l.sockets = proxies.listeners(ctx)
	}
	if l.sockets != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, l.config.patient(removeWait))
	defer cancel()
	front, err := l.config.Network.Front(ctx)
	if err != nil {
		return fmt.Sprintf("the node's network is not ready: %v; the node keeps trying", err)
	}
	defer front.Close()
	for _, port := range network.IngressPorts() {
		var socket int
		err := netns.Inside(front, func() (err error) {
			socket, err = listen(int(port))
			return err
		})
		if err != nil {
			l.close()
			return l.explain(front, port, err)
		}
		l.sockets = append(l.sockets, socket)
	}
	return ""
}

// listen binds a port on all addresses, dual-stack if the kernel has IPv6.
func listen(port int) (int, error) {
	const kind = unix.SOCK_STREAM | unix.SOCK_NONBLOCK | unix.SOCK_CLOEXEC
	var address unix.Sockaddr = &unix.SockaddrInet6{Port: port}
	socket, err := unix.Socket(unix.AF_INET6, kind, 0)
	if err == nil {
		_ = unix.SetsockoptInt(socket, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0) // it fails only on a bound socket
	} else if socket, err = unix.Socket(unix.AF_INET, kind, 0); err == nil {
		address = &unix.SockaddrInet4{Port: port}
	} else {
		return 0, err
	}
	err = errors.Join(unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(socket, address))
	if err == nil {
		err = unix.Listen(socket, math.MaxUint16) // the kernel lowers it to net.core.somaxconn
	}
	if err != nil {
		closeAll([]int{socket})
	}
	return socket, err
}

// areListeners reports whether the sockets listen on the ingress's ports, in order.
func areListeners(sockets []int) bool {
	return slices.EqualFunc(sockets, network.IngressPorts(), func(socket int, port uint16) bool {
		if on, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); err != nil || on == 0 {
			return false
		}
		switch address, _ := unix.Getsockname(socket); address := address.(type) {
		case *unix.SockaddrInet4:
			return address.Port == int(port)
		case *unix.SockaddrInet6:
			return address.Port == int(port)
		}
		return false
	})
}

func (l *listeners) explain(front *os.File, port uint16, err error) string {
	if !errors.Is(err, unix.EADDRINUSE) {
		return fmt.Sprintf("cannot listen on TCP port %d: %v; the node keeps trying", port, err)
	}
	if time.Since(l.takenAt) > l.config.scaled(searchEvery) {
		l.taken = fmt.Sprintf("TCP port %d is in use by %s; stop it, or choose another node with `ciao update ingress`", port, ownerOf(front, port))
		l.takenAt = time.Now()
	}
	return l.taken
}

// ownerOf names the program that listens on a port of a namespace.
func ownerOf(namespace *os.File, port uint16) string {
	const listening = 10 // TCP_LISTEN
	sockets := map[string]bool{}
	_ = netns.Inside(namespace, func() error { // without sockets no program is named
		own, err := procfs.NewFS("/proc/thread-self")
		if err != nil {
			return err
		}
		//lint:ignore SA1019 netlink needs the kernel's optional diag modules
		v4, _ := own.NetTCP()
		//lint:ignore SA1019 as above
		v6, _ := own.NetTCP6()
		for _, line := range slices.Concat(v4, v6) {
			if line.St == listening && line.LocalPort == uint64(port) {
				sockets[fmt.Sprintf("socket:[%d]", line.Inode)] = true
			}
		}
		return nil
	})
	all, _ := procfs.AllProcs()
	sorting.Sort(all, func(a, b procfs.Proc) int { return a.PID - b.PID }) // a server before its workers
	for _, p := range all {
		if targets, _ := p.FileDescriptorTargets(); slices.ContainsFunc(targets, func(t string) bool { return sockets[t] }) {
			name, _ := p.Comm()
			return fmt.Sprintf("%q (process %d)", strings.ToValidUTF8(name, "?"), p.PID)
		}
	}
	return "another program (see `ss -ltnp` on the node)"
}

// refuse turns the rejection of new connections on or off. Without a proxy, they would otherwise
// hang in the accept queue.
func (l *listeners) refuse(on bool) {
	if !on {
		for _, refuser := range l.refusers {
			_ = refuser.Close() // it ends Accept
		}
		l.refusers = nil
		l.refusing.Wait()
		return
	}
	for _, socket := range l.sockets[len(l.refusers):] {
		refuser, err := listenerOf(socket)
		if err != nil {
			return // the next pass tries again
		}
		l.refusers = append(l.refusers, refuser)
		l.refusing.Go(func() { closeConnections(refuser) })
	}
}

func closeConnections(listener net.Listener) {
	for {
		switch conn, err := listener.Accept(); {
		case err == nil:
			_ = conn.Close() // nothing was written
		case errors.Is(err, net.ErrClosed):
			return
		default:
			time.Sleep(quickTick)
		}
	}
}

// listenerOf returns a listener on a duplicate of the descriptor.
func listenerOf(socket int) (net.Listener, error) {
	copied, err := unix.FcntlInt(uintptr(socket), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(copied), "listener")
	defer file.Close()
	return net.FileListener(file)
}

// close closes the launcher's descriptors. Proxies keep their own.
func (l *listeners) close() {
	l.refuse(false)
	closeAll(l.sockets)
	l.sockets = nil
}

func closeAll(descriptors []int) {
	for _, descriptor := range descriptors {
		_ = unix.Close(descriptor) // nothing is buffered
	}
}
