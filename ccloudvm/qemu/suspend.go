package qemu

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// stateFD is what QEMU calls the file that a machine's state goes to or comes from.
const stateFD = "state"

// stateEvery is the time between looks at how far a state is.
const stateEvery = 10 * time.Millisecond

// Save pauses the machine and writes its memory and devices to file. The disks stay as they are,
// and belong to the state: who wants to go on from it must not have changed them. QEMU then has
// nothing left to do but to quit, or to continue as if nothing had been.
func (m *Monitor) Save(ctx context.Context, file *os.File) error {
	return m.save(ctx, file, m.takesStateFiles(ctx))
}

// save hands QEMU the file itself if direct is set, and otherwise a pipe.
func (m *Monitor) save(ctx context.Context, file *os.File, direct bool) error {
	if err := m.Pause(ctx); err != nil {
		return err
	}
	if err := m.Execute(ctx, "migrate-set-parameters", map[string]any{"max-bandwidth": int64(64) << 30}, nil); err != nil {
		return err
	}
	if direct {
		return m.moveState(ctx, "migrate", file, nil)
	}
	ours, its, err := os.Pipe()
	if err != nil {
		return err
	}
	return m.pipeState(ctx, "migrate", its, ours, func() error {
		_, err := io.Copy(file, ours)
		return err
	})
}

// Restore gives the state that [Monitor.Save] wrote to a machine that was started with
// [Machine.Incoming] and is otherwise the same. The machine is then paused. A state that does not
// fit ends QEMU, which says why on its standard error.
func (m *Monitor) Restore(ctx context.Context, file *os.File) error {
	return m.restore(ctx, file, m.takesStateFiles(ctx))
}

func (m *Monitor) restore(ctx context.Context, file *os.File, direct bool) error {
	if direct {
		return m.moveState(ctx, "migrate-incoming", file, nil)
	}
	return m.restoreFrom(ctx, func(to io.Writer) error {
		_, err := io.Copy(to, file)
		return err
	})
}

// restoreFrom loads the state that write produces.
func (m *Monitor) restoreFrom(ctx context.Context, write func(io.Writer) error) error {
	its, ours, err := os.Pipe()
	if err != nil {
		return err
	}
	return m.pipeState(ctx, "migrate-incoming", its, ours, func() error { return write(ours) })
}

// takesStateFiles says whether QEMU takes the descriptor of a plain file for a state. Version 11
// takes only pipes and sockets.
func (m *Monitor) takesStateFiles(ctx context.Context) bool {
	var version struct{ QEMU struct{ Major int } }
	return m.Execute(ctx, "query-version", nil, &version) == nil && version.QEMU.Major < 10
}

// pipeState moves a state through a pipe with the ends its and ours, and closes both.
func (m *Monitor) pipeState(ctx context.Context, command string, its, ours *os.File, move func() error) error {
	defer its.Close()
	defer context.AfterFunc(ctx, func() { ours.Close() })()
	copied := make(chan error, 1)
	go func() {
		err := move()
		ours.Close()
		if errors.Is(err, os.ErrClosed) || errors.Is(err, syscall.EPIPE) {
			err = context.Cause(ctx) // or QEMU has stopped, and tells why
		}
		copied <- err
	}()
	err := m.moveState(ctx, command, its, its)
	if err != nil {
		ours.Close()
	}
	return errors.Join(<-copied, err)
}

// moveState has QEMU write or read a state. handed, if any, is closed once QEMU has the file.
func (m *Monitor) moveState(ctx context.Context, command string, file *os.File, handed io.Closer) error {
	if err := m.give(ctx, stateFD, file); err != nil {
		return err
	}
	if handed != nil {
		handed.Close()
	}
	if err := m.Execute(ctx, command, map[string]any{"uri": "fd:" + stateFD}, nil); err != nil {
		return err
	}
	return m.awaitState(ctx)
}

// awaitState returns when a state is written or read as a whole.
func (m *Monitor) awaitState(ctx context.Context) error {
	for try := 0; ; try++ {
		progress, err := m.Migration(ctx)
		switch {
		case errors.Is(err, ErrUnresponsive) && ctx.Err() == nil: // it reads from a slow disk
		case err != nil:
			return err
		case progress.Completed(), progress.Err() != nil:
			return progress.Err()
		}
		select {
		case <-time.After(wait.Backoff(time.Millisecond, stateEvery, try)):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// MachineType is the exact type of the machine, such as pc-q35-7.2, of which [DefaultType] is the
// newest that a QEMU knows.
func (m *Monitor) MachineType(ctx context.Context) (string, error) {
	var name string
	err := m.Execute(ctx, "qom-get", map[string]any{"path": "/machine", "property": "type"}, &name)
	return strings.TrimSuffix(name, "-machine"), err
}

// AbortSave ends a [Monitor.Save] that may still be in progress, so that the machine can continue.
func (m *Monitor) AbortSave(ctx context.Context) error {
	for try := 0; ; try++ {
		var progress struct{ Status string }
		if err := m.Execute(ctx, "query-migrate", nil, &progress); err != nil {
			return err
		}
		if slices.Contains([]string{"", "none", "completed", "failed", "cancelled"}, progress.Status) {
			return nil
		}
		if err := errors.Join(m.Execute(ctx, "migrate_cancel", nil, nil), wait.Sleep(ctx, wait.Backoff(time.Millisecond, stateEvery, try))); err != nil {
			return err
		}
	}
}
