package driver

import (
	"fmt"
	"syscall"
	"time"
)

// KilledCode is the exit code of a program that SIGKILL ended.
const KilledCode = 128 + int(syscall.SIGKILL)

// ExitReason explains how the main program of a container or process ended. oomKill says that the
// kernel killed some process of this run for exceeding the memory limit; unless SIGKILL ended the
// main program, that was a child.
func ExitReason(code int, oomKill bool) string {
	if oomKill && code == KilledCode {
		return "out of memory: it exceeded its memory limit"
	}
	reason := fmt.Sprintf("exited with code %d", code)
	if code > 128 && code < 128+65 {
		reason = fmt.Sprintf("ended by signal %d", code-128)
	}
	if oomKill {
		reason += "; a child process was killed for exceeding the memory limit"
	}
	return reason
}

// KilledReason explains a stop that ended with [Status.Killed].
func KilledReason(grace time.Duration) string {
	return fmt.Sprintf("killed after the grace time of %s", grace)
}

// PidsLimitReason explains an instance that cannot fork.
func PidsLimitReason(limit int64) string {
	return fmt.Sprintf("it hit its process limit of %d and could not fork; raise requirements.pids", limit)
}
