package shim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// process is a recorded process.
type process struct {
	pid   int
	begun string // clock ticks since boot
}

// processes reads the recorded script and program; none after a reboot.
func (s Shim) processes() (script, program process) {
	data, err := os.ReadFile(s.File(noteFile))
	if err != nil {
		return script, program
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	lines := strings.Split(string(data), "\n")
	if len(lines) < 3 || lines[0] != strings.TrimSpace(string(boot)) {
		return script, program
	}
	return parseProcess(lines[1]), parseProcess(lines[2])
}

// recordEvery is how often the record of a script that is starting is looked for.
const recordEvery = 5 * time.Millisecond

// starting says whether a script lives that has not recorded its processes yet. A launcher finds
// one if its predecessor was killed during a start.
func (s Shim) starting() bool {
	running, _ := s.Running() // whoever asks for the state gets the error
	return running && !s.Has(noteFile)
}

// awaitRecord waits until a script that is starting has recorded its processes or has ended.
func (s Shim) awaitRecord(ctx context.Context) error {
	for s.starting() {
		select {
		case <-time.After(recordEvery):
		case <-ctx.Done():
			return fmt.Errorf("%w: the program of %s is still starting: %w", cluster.ErrUnavailable, s.Owner, context.Cause(ctx))
		}
	}
	return nil
}

func parseProcess(line string) process {
	pid, begun, _ := strings.Cut(line, " ")
	number, err := strconv.Atoi(pid)
	if err != nil || number <= 1 || begun == "" {
		return process{}
	}
	return process{number, begun}
}

// open opens the process, or returns an error if it has ended.
func (p process) open() (*pidfd.Process, error) {
	if p.pid == 0 {
		return nil, os.ErrProcessDone
	}
	found, err := pidfd.Open(p.pid)
	if err == nil && pidfd.Begun(p.pid) != p.begun {
		found.Close()
		return nil, os.ErrProcessDone
	}
	return found, err
}

// signal sends a signal if the process is still the recorded one.
func (p process) signal(signal syscall.Signal) {
	if found, err := p.open(); err == nil {
		found.Signal(signal)
		found.Close()
	}
}

// wait returns nil when the process has ended.
func (p process) wait(ctx context.Context) error {
	found, err := p.open()
	if err != nil {
		return nil // it has ended
	}
	defer found.Close()
	return found.Wait(ctx)
}

// Kill kills script and program without waiting.
func (s Shim) Kill() {
	script, program := s.processes()
	script.signal(syscall.SIGKILL) // first, because it would record how the program ended
	program.signal(syscall.SIGKILL)
}

// Wait waits until the script, and so the program, has ended.
func (s Shim) Wait(ctx context.Context) error {
	if err := s.awaitRecord(ctx); err != nil {
		return err
	}
	script, _ := s.processes()
	return script.wait(ctx)
}

// End asks the program to end, kills it after the grace time, and waits for it and its script.
// limit bounds how long a killed program may take to end. The caller must not hold the turn.
func (s Shim) End(ctx context.Context, grace, limit time.Duration) error {
	recording, done := context.WithTimeout(ctx, limit)
	defer done()
	if err := s.awaitRecord(recording); err != nil {
		return err
	}
	script, program := s.processes()
	if grace > 0 {
		program.signal(syscall.SIGTERM)
		polite, cancel := context.WithTimeout(ctx, grace)
		err := script.wait(polite)
		cancel()
		if err == nil {
			return nil
		}
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: end the program of %s: %w", cluster.ErrUnavailable, s.Owner, context.Cause(ctx))
	}
	if grace > 0 {
		s.MarkKilled()
	}
	program.signal(syscall.SIGKILL) // the script then records the exit code and ends
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := errors.Join(program.wait(limited), script.wait(limited)); err != nil {
		script.signal(syscall.SIGKILL)
		return fmt.Errorf("%w: the program of %s does not end, although it was killed: %w", cluster.ErrUnavailable, s.Owner, err)
	}
	return nil
}
