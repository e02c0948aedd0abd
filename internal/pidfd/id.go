package pidfd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// ID names one process for good, so that it can be stored although the kernel reuses process ids.
// The zero value names none.
type ID struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"`          // in clock ticks since the boot
	Boot  string `json:"boot,omitempty"` // the kernel's boot id; empty matches any boot
}

// Stat is part of /proc/PID/stat (proc_pid_stat(5)).
type Stat struct {
	ID
	State  byte // such as R, S, T (stopped) or Z (zombie)
	Parent int
}

// Exited says whether the process is a zombie.
func (s Stat) Exited() bool { return s.State == 'Z' || s.State == 'X' }

// BootID identifies the kernel's present boot; empty if it is unknown.
var BootID = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(text))
})

// Lookup describes the process that has a process id now. It may be a zombie.
func Lookup(pid int) (Stat, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Stat{}, err
	}
	// The program's name may contain anything. Field 3 follows its last parenthesis.
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	if len(fields) < 20 {
		return Stat{}, fmt.Errorf("/proc/%d/stat has too few fields", pid)
	}
	parent, _ := strconv.Atoi(fields[1])
	start, err := strconv.ParseUint(fields[19], 10, 64)
	return Stat{ID{pid, start, BootID()}, fields[0][0], parent}, err
}

// Stat describes the process; false means that it is gone.
func (id ID) Stat() (Stat, bool) {
	now, err := Lookup(id.PID)
	return now, err == nil && now.Start == id.Start && (id.Boot == "" || id.Boot == now.Boot)
}

// Alive says whether the process runs. A zombie does not.
func (id ID) Alive() bool {
	now, found := id.Stat()
	return found && !now.Exited()
}

// with calls do with a descriptor of exactly this process, unless it is gone. It compares the
// identity after opening, because from then on the descriptor cannot name another process.
func (id ID) with(do func(*Process) error) error {
	process, err := Open(id.PID)
	if err == nil {
		defer process.Close()
	}
	if _, found := id.Stat(); !found || errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	if err != nil {
		return err
	}
	return do(process)
}

// Signal sends a signal. It succeeds if the process is gone.
func (id ID) Signal(signal unix.Signal) error {
	return id.with(func(p *Process) error { return p.Signal(signal) })
}

// Wait returns nil when the process has ended, or the cause of ctx.
func (id ID) Wait(ctx context.Context) error {
	return id.with(func(p *Process) error {
		if p.Ended() { // even if ctx has ended, too
			return nil
		}
		return p.Wait(ctx)
	})
}
