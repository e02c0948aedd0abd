package pidfd

import (
	"context"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// frozenLooks is how many looks in a row must find that a process has not run. Looks count and time
// does not, so a watcher that was itself suspended kills nothing.
const frozenLooks = 4

// KillIfFrozen watches a process until ctx or the process ends. It kills the process, and returns
// true, if that has used no CPU time for four periods. An idle process is woken with SIGCHLD, for
// which it must have a handler. send signals the process.
func KillIfFrozen(ctx context.Context, pid int, send func(syscall.Signal) error, period time.Duration) (killed bool) {
	clock := int32(^pid<<3 | 2) // the process's CPU-time clock, as clock_getcpuclockid(3) returns it
	tick := time.NewTicker(period)
	defer tick.Stop()
	var before, now unix.Timespec
	for still := 0; ; before = now {
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
		if unix.ClockGettime(clock, &now) != nil {
			return false
		}
		if now != before {
			still = 0
		} else if still++; still == frozenLooks {
			return send(syscall.SIGKILL) == nil
		} else if send(syscall.SIGCHLD) != nil {
			return false
		}
	}
}
