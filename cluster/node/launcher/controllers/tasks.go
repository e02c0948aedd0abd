package controllers

import (
	"context"
	"log/slog"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// Pauses before a failed task is repeated. The first doubles up to the last.
const (
	firstPause = time.Second
	lastPause  = time.Minute
)

// TasksConfig configures [Tasks]. All fields are required.
type TasksConfig struct {
	// Command returns the program that carries out a cluster.MachineTask. Its output must not be a
	// pipe to this process.
	Command   func(id string) *exec.Cmd
	TimeScale float64
	Logger    *slog.Logger
}

// Tasks runs the child process of the machine's task until it succeeds or the task is withdrawn.
// It runs one child at a time. A child is never killed, and outlives the launcher, which it may
// restart; the next launcher's child has to wait for it by a lock.
type Tasks struct {
	config  TasksConfig
	changed chan struct{}

	mu     sync.Mutex
	wanted string
}

// NewTasks returns a runner without a task.
func NewTasks(config TasksConfig) *Tasks {
	return &Tasks{config: config, changed: make(chan struct{}, 1)}
}

// Want sets the id of the machine's task; empty withdraws it. It does not block.
func (t *Tasks) Want(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id == t.wanted {
		return
	}
	t.wanted = id
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// take returns the wanted task, and clears the signal of its change.
func (t *Tasks) take() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.changed:
	default:
	}
	return t.wanted
}

// Run carries out tasks until ctx ends.
func (t *Tasks) Run(ctx context.Context) error {
	var last string
	var pause time.Duration
	for ctx.Err() == nil {
		id := t.take()
		if id != last {
			last, pause = id, firstPause
		}
		var again <-chan time.Time
		if id != "" {
			err := t.runChild(ctx, id)
			if err != nil && ctx.Err() == nil {
				t.config.Logger.Warn("cannot promote, demote or reconfigure this machine's controller; retrying", "error", err)
				again = time.After(time.Duration(t.config.TimeScale * float64(pause)))
				pause = min(2*pause, lastPause)
			}
		}
		select {
		case <-ctx.Done():
		case <-t.changed:
		case <-again:
		}
	}
	return nil
}

// runChild returns when the child has exited, or when ctx ends.
func (t *Tasks) runChild(ctx context.Context, id string) error {
	command := t.config.Command(id)
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := command.Start(); err != nil {
		return err
	}
	if child, err := pidfd.Lookup(command.Process.Pid); err == nil && child.Wait(ctx) != nil && ctx.Err() != nil {
		return command.Process.Release()
	}
	return command.Wait()
}
