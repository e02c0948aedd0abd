package container

import (
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// lostOutOfMemory says whether the kernel killed an ended container for its memory, though the
// engine does not say so. Under systemd the engine loses that event now and then, because the
// control group goes first (https://github.com/containerd/containerd/issues/8893). The kernel's log
// is read once for each end.
func (d *Driver) lostOutOfMemory(status driver.Status, container string) bool {
	if *status.ExitCode != driver.KilledCode {
		return false
	}
	known := d.seen.of(status.ID)
	if known.judged.Equal(status.Finished) {
		return known.outOfMemory
	}
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return false
	}
	found := killedForMemory(kernelLog(), container, time.Duration(now.Nano())-time.Since(status.Started))
	d.seen.change(status.ID, func(o *observed) { o.judged, o.outOfMemory = status.Finished, found })
	return found
}

// kernelLog is empty where it may not be read.
func kernelLog() string {
	size, err := unix.Klogctl(unix.SYSLOG_ACTION_SIZE_BUFFER, nil)
	if err != nil {
		return ""
	}
	text := make([]byte, size)
	if size, err = unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, text); err != nil {
		return ""
	}
	return string(text[:size])
}

// memoryKill is the kernel's line about a process that exceeded the limit of a control group: its
// seconds since the boot, and the group.
var memoryKill = lazyregexp.New(`\[ *([0-9.]+)\].* oom-kill:constraint=CONSTRAINT_MEMCG,.*,oom_memcg=([^,]*),`)

// killedForMemory looks for a kill in the container after a time since the boot.
func killedForMemory(log, container string, after time.Duration) bool {
	for line := range strings.Lines(log) {
		if !strings.Contains(line, container) {
			continue
		}
		if found := memoryKill.FindStringSubmatch(line); found != nil && strings.Contains(found[2], container) {
			if seconds, err := strconv.ParseFloat(found[1], 64); err == nil && seconds > (after-time.Second).Seconds() {
				return true
			}
		}
	}
	return false
}
