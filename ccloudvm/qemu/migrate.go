package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Migration is the progress of the last migration, in either direction.
type Migration struct {
	Status string // empty if there was none
	Reason string `json:"error-desc"`
	Memory struct {
		Total, Remaining, Transferred int64 // bytes
		Passes                        int   `json:"dirty-sync-count"`
	} `json:"ram"`
}

// Held reports whether the guest is paused, and the migration waits for [Monitor.SwitchOver].
func (m Migration) Held() bool { return m.Status == "pre-switchover" }

// Completed reports whether the whole state has been sent, or loaded.
func (m Migration) Completed() bool { return m.Status == "completed" }

// Err is nil unless the migration has failed or was cancelled.
func (m Migration) Err() error {
	if m.Status != "failed" && m.Status != "cancelled" {
		return nil
	}
	return fmt.Errorf("migration of the machine state: %s", strings.TrimSpace(m.Status+" "+m.Reason))
}

// Migration asks for the progress of the last migration.
func (m *Monitor) Migration(ctx context.Context) (progress Migration, err error) {
	err = m.Execute(ctx, "query-migrate", nil, &progress)
	return progress, err
}

// Migrate starts sending the machine's memory and devices to a connected socket, which the caller
// closes. QEMU slows down a guest that changes its memory too fast. When the rest can be sent
// within downtime, it pauses the guest; see [Migration.Held].
func (m *Monitor) Migrate(ctx context.Context, socket *os.File, downtime time.Duration) error {
	if err := m.enable(ctx, "events", "auto-converge", "pause-before-switchover"); err != nil {
		return err
	}
	parameters := map[string]any{"max-bandwidth": int64(64) << 30, "downtime-limit": milliseconds(downtime), "cpu-throttle-increment": 20}
	if err := m.Execute(ctx, "migrate-set-parameters", parameters, nil); err != nil {
		return err
	}
	return m.executeNamed(ctx, stateFD, socket, "migrate", map[string]any{"uri": "fd:" + stateFD})
}

// SetDowntime changes the downtime of a running migration.
func (m *Monitor) SetDowntime(ctx context.Context, downtime time.Duration) error {
	return m.Execute(ctx, "migrate-set-parameters", map[string]any{"downtime-limit": milliseconds(downtime)}, nil)
}

// milliseconds keeps a downtime within the range that QEMU accepts.
func milliseconds(downtime time.Duration) int64 {
	return min(max(downtime.Milliseconds(), 1), 2_000_000)
}

// SwitchOver lets a held migration send the rest. QEMU releases its disks, and ends in the state
// [Migrated], from which [Monitor.Continue] can still resume the guest.
func (m *Monitor) SwitchOver(ctx context.Context) error {
	return m.Execute(ctx, "migrate-continue", map[string]any{"state": "pre-switchover"}, nil)
}

// Receive is the other end of [Monitor.Migrate], for a machine with [Machine.Incoming]. QEMU exits
// if it cannot load the state.
func (m *Monitor) Receive(ctx context.Context, socket *os.File) error {
	if err := m.enable(ctx, "events"); err != nil {
		return err
	}
	return m.executeNamed(ctx, stateFD, socket, "migrate-incoming", map[string]any{"uri": "fd:" + stateFD})
}

func (m *Monitor) enable(ctx context.Context, capabilities ...string) error {
	var list []map[string]any
	for _, name := range capabilities {
		list = append(list, map[string]any{"capability": name, "state": true})
	}
	return m.Execute(ctx, "migrate-set-capabilities", map[string]any{"capabilities": list}, nil)
}

// AwaitMigration passes the migration's progress to done until it returns true or an error. It
// consumes the monitor's events. If paused is not nil, another goroutine calls it as soon as the
// guest pauses, because QEMU may then not answer until its disks are flushed.
func (m *Monitor) AwaitMigration(ctx context.Context, paused func(), done func(Migration) (bool, error)) error {
	var listening sync.WaitGroup
	defer listening.Wait()
	over, changed := make(chan struct{}), make(chan struct{}, 1)
	defer close(over)
	listening.Go(func() { m.listen(over, changed, paused) })
	for look := time.Tick(lookEvery / 2); ; {
		progress, err := m.Migration(ctx)
		if errors.Is(err, ErrUnresponsive) && ctx.Err() == nil {
			continue // it does not answer while it sends or loads the last pass
		} else if err != nil {
			return err
		}
		if ended, err := done(progress); ended || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changed:
		case <-look:
		}
	}
}

func (m *Monitor) listen(over <-chan struct{}, changed chan<- struct{}, paused func()) {
	for {
		select {
		case <-over:
			return
		case event, open := <-m.Events():
			if !open {
				return
			}
			if other, _ := event.(Other); other.Name == "STOP" && paused != nil {
				paused()
			}
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	}
}

// CancelMigration ends an outgoing migration, if there is one. Afterwards the guest is running,
// [Paused] or [Migrated].
func (m *Monitor) CancelMigration(ctx context.Context) error {
	if err := m.Execute(ctx, "migrate_cancel", nil, nil); err != nil {
		return err
	}
	return m.AwaitMigration(ctx, nil, func(progress Migration) (bool, error) {
		if !slices.Contains([]string{"", "none", "completed", "failed", "cancelled"}, progress.Status) {
			return false, nil
		}
		status, err := m.Status(ctx)
		return status != Migrating, err
	})
}

// Announce makes the guest's network devices broadcast their addresses for a second, so that
// bridges learn where they are.
func (m *Monitor) Announce(ctx context.Context) error {
	return m.Execute(ctx, "announce-self", map[string]any{"initial": 20, "step": 50, "max": 550, "rounds": 7}, nil)
}

// give hands QEMU a descriptor under a name.
func (m *Monitor) give(ctx context.Context, name string, file *os.File) error {
	return m.executeWith(ctx, file, "getfd", map[string]any{"fdname": name}, nil)
}

// executeNamed runs a command that consumes a named descriptor.
func (m *Monitor) executeNamed(ctx context.Context, name string, file *os.File, command string, args any) error {
	if err := m.give(ctx, name, file); err != nil {
		return err
	}
	err := m.Execute(ctx, command, args, nil)
	if errors.As(err, new(*CommandError)) {
		_ = m.Execute(ctx, "closefd", map[string]any{"fdname": name}, nil) // fails if the command has taken it
	}
	return err
}
