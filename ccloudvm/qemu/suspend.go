package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// stateFD is what QEMU calls the file that a machine's state goes to or comes from.
const stateFD = "state"

// stateEvery is the time between looks at how far a state is.
const stateEvery = 10 * time.Millisecond

// Save pauses the machine and writes its memory and devices to file. The disks stay as they are,
// and belong to the state: who wants to go on from it must not have changed them. QEMU then has
// nothing left to do but to quit, or to continue as if nothing had been.
func (m *Monitor) Save(ctx context.Context, file *os.File) error {
	if err := m.Pause(ctx); err != nil {
		return err
	}
	if err := m.Execute(ctx, "migrate-set-parameters", map[string]any{"max-bandwidth": int64(64) << 30}, nil); err != nil {
		return err
	}
	if err := m.executeWith(ctx, file, "getfd", map[string]any{"fdname": stateFD}, nil); err != nil {
		return err
	}
	if err := m.Execute(ctx, "migrate", map[string]any{"uri": "fd:" + stateFD}, nil); err != nil {
		return err
	}
	return m.awaitState(ctx)
}

// Restore gives the state that [Monitor.Save] wrote to a machine that was started with
// [Machine.Incoming] and is otherwise the same. The machine is then paused. A state that does not
// fit ends QEMU, which says why on its standard error.
func (m *Monitor) Restore(ctx context.Context, file *os.File) error {
	if err := m.executeWith(ctx, file, "getfd", map[string]any{"fdname": stateFD}, nil); err != nil {
		return err
	}
	if err := m.Execute(ctx, "migrate-incoming", map[string]any{"uri": "fd:" + stateFD}, nil); err != nil {
		return err
	}
	return m.awaitState(ctx)
}

// awaitState returns when a state is written or read as a whole.
func (m *Monitor) awaitState(ctx context.Context) error {
	tick := time.NewTicker(stateEvery)
	defer tick.Stop()
	for {
		var progress struct {
			Status string
			Reason string `json:"error-desc"`
		}
		err := m.Execute(ctx, "query-migrate", nil, &progress)
		switch {
		case errors.Is(err, ErrUnresponsive) && ctx.Err() == nil: // it reads from a slow disk
		case err != nil:
			return err
		case progress.Status == "completed":
			return nil
		case progress.Status == "failed" || progress.Status == "cancelled":
			return fmt.Errorf("the state of the machine: %s", strings.TrimSpace(progress.Status+" "+progress.Reason))
		}
		select {
		case <-tick.C:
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
