package install

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strings"

	engine "github.com/docker/docker/client"
	"golang.org/x/sys/unix"
)

// sharedEngine returns the path of the Docker Engine's network namespace, if this machine is played
// by another namespace under a Root. Containers' links must be created there. On a real machine it
// returns "", because the socket's peer may be a proxy.
func (m Machine) sharedEngine() string {
	socket, local := strings.CutPrefix(cmp.Or(os.Getenv(engine.EnvOverrideHost), engine.DefaultDockerHost), "unix://")
	if m.Root == "" || !local {
		return ""
	}
	engines := netnsOf(peerOf(socket))
	switch linkTarget(engines) {
	case "", linkTarget("/proc/self/ns/net"):
		return ""
	case linkTarget(netnsOf(1)): // this path outlives the engine's process
		return netnsOf(1)
	}
	return engines
}

func netnsOf(pid int32) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

func linkTarget(name string) string {
	target, _ := os.Readlink(name) // "" equals no namespace
	return target
}

// peerOf returns the id of the process that listens on a Unix socket, or 0.
func peerOf(socket string) (pid int32) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return 0
	}
	defer conn.Close()
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // it fails only for a closed connection
			if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				pid = peer.Pid
			}
		})
	}
	return pid
}
