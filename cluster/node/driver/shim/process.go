package shim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// processes reads the recorded script and program.
func (s Shim) processes() (script, program pidfd.ID) {
	data, _ := os.ReadFile(s.File(noteFile))
	lines := strings.Split(string(data), "\n")
	if len(lines) < 3 {
		return script, program
	}
	return parseProcess(lines[0], lines[1]), parseProcess(lines[0], lines[2])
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

// parseProcess reads "PID START". A program that had already ended has no start time.
func parseProcess(boot, line string) pidfd.ID {
	id := pidfd.ID{Boot: boot}
	if _, err := fmt.Sscan(line, &id.PID, &id.Start); err != nil || id.PID <= 1 || boot == "" {
		return pidfd.ID{}
	}
	return id
}

// Kill kills script and program without waiting.
func (s Shim) Kill() {
	script, program := s.processes()
	script.Signal(syscall.SIGKILL) // first, because it would record how the program ended
	program.Signal(syscall.SIGKILL)
}

// Wait waits until the script has ended. Unless the script was killed, so has the program.
func (s Shim) Wait(ctx context.Context) error {
	if err := s.awaitRecord(ctx); err != nil {
		return err
	}
	script, _ := s.processes()
	return script.Wait(ctx)
}

// End asks the program to end, kills it after the grace time, and waits for it and its script.
// limit bounds how long a killed program may take to end. The caller must not hold the turn.
func (s Shim) End(ctx context.Context, grace, limit time.Duration) error {
	return s.EndBy(ctx, nil, grace, limit)
}

// EndBy is End with another way to ask than SIGTERM, unless ask is nil.
func (s Shim) EndBy(ctx context.Context, ask func(), grace, limit time.Duration) error {
	recording, done := context.WithTimeout(ctx, limit)
	defer done()
	if err := s.awaitRecord(recording); err != nil {
		return err
	}
	script, program := s.processes()
	if grace > 0 {
		if ask != nil {
			ask()
		} else {
			program.Signal(syscall.SIGTERM)
		}
		polite, cancel := context.WithTimeout(ctx, grace)
		err := script.Wait(polite)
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
	return s.kill(ctx, limit)
}

// kill kills the program, and waits for it and its script.
func (s Shim) kill(ctx context.Context, limit time.Duration) error {
	script, program := s.processes()
	program.Signal(syscall.SIGKILL) // the script then records the exit code and ends
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := errors.Join(program.Wait(limited), script.Wait(limited)); err != nil {
		script.Signal(syscall.SIGKILL)
		return fmt.Errorf("%w: the program of %s has not exited, although it was killed: %w", cluster.ErrUnavailable, s.Owner, err)
	}
	return nil
}
