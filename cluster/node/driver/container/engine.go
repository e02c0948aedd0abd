package container

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// engineStarted returns when the present engine was started, and when it had restored its
// containers and began to accept calls. Zero is unknown. The times come from the process behind the
// engine's socket, and from the engine's own bridge, which every start makes anew. The bridge
// decides if an init system holds the socket, or if the clock has jumped. If the bridge says
// nothing, both times are equal.
func (d *Driver) engineStarted(ctx context.Context) (started, restored time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	var process time.Time
	if pid := socketOwner(ctx, d.engine().DaemonHost()); pid > 1 {
		process = processStarted(pid) // zero: then the bridge decides
	}
	bridge, err := d.engine().NetworkInspect(ctx, network.NetworkBridge, network.InspectOptions{})
	if cerrdefs.IsNotFound(err) {
		return process, process, nil
	}
	started, restored = startOf(process, bridge.Created)
	return started, restored, classify("ask the Docker Engine when it was started", err)
}

// clockJump is longer than an engine takes from its start until it makes its bridge.
const clockJump = 5 * time.Minute

// startOf chooses between two times of an engine's start. The process's is exact, but by the
// present clock. The bridge's is a little late, but by the clock of that time, like the times of
// containers with which it is compared. Zero is unknown.
func startOf(process, bridge time.Time) (started, restored time.Time) {
	switch {
	case bridge.IsZero():
		return process, process
	case process.IsZero() || bridge.Sub(process).Abs() >= clockJump:
		return bridge, bridge
	case bridge.Before(process):
		// the bridge is an earlier engine's: with live-restore it stays while containers use it
		return process, process
	}
	return process, bridge
}

// liveRestore says whether containers outlive the engine.
func (d *Driver) liveRestore(ctx context.Context) (bool, error) {
	info, err := d.info(ctx)
	return info.LiveRestoreEnabled, err
}

// info returns the engine's settings.
func (d *Driver) info(ctx context.Context) (system.Info, error) {
	if err := d.ready(ctx); err != nil {
		return system.Info{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	info, err := d.engine().Info(ctx)
	return info, classify("ask the Docker Engine for its settings", err)
}

// socketOwner is the process that listens on a unix socket (SO_PEERCRED, unix(7)); 0 is unknown.
func socketOwner(ctx context.Context, host string) int {
	path, local := strings.CutPrefix(host, "unix://")
	if !local {
		return 0
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return 0
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	raw.Control(func(fd uintptr) {
		if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(peer.Pid)
		}
	})
	return pid
}

// processStarted is when a process started; zero is unknown.
func processStarted(pid int) time.Time {
	ticks, err := strconv.ParseInt(pidfd.Begun(pid), 10, 64) // hundredths of a second
	var up unix.Timespec
	if err != nil || unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) != nil {
		return time.Time{}
	}
	age := time.Duration(up.Nano()) - time.Duration(ticks)*10*time.Millisecond
	return time.Now().Add(-age).Round(0)
}
