// Package pidfd signals processes and waits for their ends, also those of other parents. A
// descriptor (pidfd_open(2)) keeps naming the same process when its id is reused. Start reading at
// [ID] and [Open].
package pidfd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a process that may have ended.
type Process struct {
	PID  int
	file *os.File
}

// Open opens a process. One that does not exist is os.ErrProcessDone. The caller closes it.
func Open(pid int) (*Process, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil, os.ErrProcessDone
	}
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", pid, err)
	}
	if err := unix.SetNonblock(fd, true); err != nil { // PIDFD_NONBLOCK needs Linux 5.10
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &Process{pid, os.NewFile(uintptr(fd), "pidfd")}, nil
}

// Close closes the descriptor. The process goes on.
func (p *Process) Close() error { return p.file.Close() }

// Signal sends a signal. It succeeds if the process has ended.
func (p *Process) Signal(signal unix.Signal) error {
	err := unix.PidfdSendSignal(int(p.file.Fd()), signal, nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return nil
}

// Ended says whether the process has ended.
func (p *Process) Ended() bool { return ended(p.file.Fd()) }

// ended checks without waiting: the descriptor is readable when the process has ended.
func ended(fd uintptr) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && n > 0
}

// Wait returns nil when the process has ended, and why ctx ended if that is earlier. Then only End
// can wait for the process again.
func (p *Process) Wait(ctx context.Context) error {
	connection, err := p.file.SyscallConn()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { p.file.SetReadDeadline(time.Unix(1, 0)) })()
	if err = connection.Read(ended); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// End sends a signal and says whether the process ends within a time.
func (p *Process) End(ctx context.Context, signal unix.Signal, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if p.Signal(signal) != nil || p.file.SetReadDeadline(time.Time{}) != nil {
		return false
	}
	return p.Wait(ctx) == nil
}

// Begun is when a process started, in clock ticks since the boot (proc(5), stat, field 22); empty
// if it has ended. Together with its id it names a process.
func Begun(pid int) string {
	stat, err := Lookup(pid)
	if err != nil {
		return ""
	}
	return strconv.FormatUint(stat.Start, 10)
}
