package supervisor

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// At a shutdown or logout, the host signals all processes at once. QEMU would exit without telling
// its guest, so it runs with those signals blocked, and the supervisor shuts the guest down (ADR
// 120).

const stopSignalMask = 1<<(unix.SIGTERM-1) | 1<<(unix.SIGHUP-1)

const (
	hostStopLimit = 80 * time.Second // systemd sends SIGKILL after 90 seconds by default
	PressEvery    = 2 * time.Second  // a booting guest misses the power button
)

// How a run ended after a signal.
const (
	shutDownForHost = "the guest shut down cleanly after a host shutdown, logout or signal"
	cutOffForHost   = "the guest did not shut down in time after a host shutdown, logout or signal, so its power was cut"
)

// withStopSignalsBlocked calls start, whose child processes inherit the blocked signals. Ignoring
// them would not help, because QEMU and virtiofsd install handlers.
func withStopSignalsBlocked[T any](start func() (T, error)) (none T, _ error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var blocked, old unix.Sigset_t
	blocked.Val[0] = stopSignalMask
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, &old); err != nil {
		return none, fmt.Errorf("block signals: %w", err)
	}
	defer unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil)
	return start()
}

// stopSignalPending reports whether a process has been sent one of the blocked signals.
func stopSignalPending(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "\nShdPnd:")
	var pending uint64
	_, _ = fmt.Sscanf(rest, "%x", &pending)
	return pending&stopSignalMask != 0
}

// awaitStopSignal reports whether the supervisor or QEMU is signalled before ctx ends.
func (s *supervisor) awaitStopSignal(ctx context.Context, p qemu.Process) bool {
	for !stopSignalPending(p.PID) {
		select {
		case <-ctx.Done():
			return false
		case <-s.signals:
			return true
		case <-time.After(PressEvery):
		}
	}
	return true
}

// stopOnSignal shuts the guest down after a signal. It uses only connections that are already open,
// because a logout may remove the directory of the sockets.
func (s *supervisor) stopOnSignal(ctx context.Context, p qemu.Process, m *qemu.Monitor) {
	if !s.awaitStopSignal(ctx, p) {
		return
	}
	s.log.Info("shutting the guest down after a signal")
	s.signalled.Store(true)
	limited, cancel := context.WithTimeout(ctx, hostStopLimit)
	defer cancel()
	s.syncGuest(limited)
	for limited.Err() == nil {
		_ = m.Powerdown(limited) // repeated until the deadline
		wait.Sleep(limited, PressEvery)
	}
	if ctx.Err() != nil {
		return
	}
	s.note(func(r *state.Run) { r.How = cutOffForHost })
	limited, cancel = context.WithTimeout(ctx, state.QuitLimit)
	defer cancel()
	_ = m.Quit(limited) // flushes the disks
	if p.Wait(limited) != nil && ctx.Err() == nil {
		_ = p.Kill()
	}
}

// syncGuest saves the guest's files in case the host does not wait for the whole shutdown.
func (s *supervisor) syncGuest(ctx context.Context) {
	done := make(chan error, 1) // a frozen guest delays SSH until the connection is closed
	go func() { done <- s.guest.Load().Sync(ctx) }()
	select {
	case <-done:
	case <-time.After(s.notes().Stretch(time.Second)):
	}
}
