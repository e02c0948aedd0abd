package qemu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// ErrNotRunning says that the machine's QEMU is not running (any more).
var ErrNotRunning = errors.New("QEMU is not running")

// Process is a QEMU, known by pid and start time. It may be a child of this process or not.
type Process struct {
	PID int `json:"pid"`

	// Started is the process's start time in clock ticks since boot (field 22 of /proc/PID/stat),
	// Boot the boot it happened in: with them a pid that was given to another program is told
	// apart.
	Started uint64 `json:"started"`
	Boot    string `json:"boot"`

	// reaped is closed when the process's end has been recorded; only in the process that started
	// it.
	reaped <-chan struct{}
}

// Attach finds the QEMU that was started with dir as its state directory. It returns
// [ErrNotRunning] when there is none.
func Attach(dir string) (Process, error) {
	var p Process
	b, err := os.ReadFile(filepath.Join(dir, pidFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, ErrNotRunning
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(b, &p); err != nil {
		return p, fmt.Errorf("read %s: %w", filepath.Join(dir, pidFile), err)
	}
	if !p.Alive() {
		return p, ErrNotRunning
	}
	return p, nil
}

func (p Process) id() pidfd.ID { return pidfd.ID{PID: p.PID, Start: p.Started, Boot: p.Boot} }

// Alive tells whether the process runs. A zombie does not.
func (p Process) Alive() bool { return p.id().Alive() }

// Stopped tells whether somebody has stopped the process, as a debugger does: it answers nobody.
func (p Process) Stopped() bool {
	stat, found := p.id().Stat()
	return found && (stat.State == 'T' || stat.State == 't')
}

// Wait returns nil when the process has ended, or the cause of ctx.
func (p Process) Wait(ctx context.Context) error {
	if p.reaped == nil {
		return p.id().Wait(ctx)
	}
	select {
	case <-p.reaped:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Kill ends the process with SIGKILL. It never signals another program that has got the same pid.
func (p Process) Kill() error { return p.id().Signal(syscall.SIGKILL) }

func (p Process) save(dir string) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	temporary := filepath.Join(dir, pidFile+".new")
	if err := os.WriteFile(temporary, b, 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, filepath.Join(dir, pidFile))
}

func identify(pid int) (Process, error) {
	stat, err := pidfd.Lookup(pid)
	return Process{PID: stat.PID, Started: stat.Start, Boot: stat.Boot}, err
}
