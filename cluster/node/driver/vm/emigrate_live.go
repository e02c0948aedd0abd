package vm

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

const (
	// QEMU's default is 300 ms. The difference leaves time for the commit.
	firstDowntime = 100 * time.Millisecond
	// Passes over the memory. After the first few, every second one doubles the downtime.
	patientPasses = 5
	maxPasses     = 30

	// migrationCPU is added to QEMU's limit, so that a busy guest and its migration do not starve
	// each other.
	migrationCPU = cluster.VCPU
)

// downtime returns how long the last pass may be expected to take. It is false when the guest has
// had enough passes.
func downtime(passes int, maxPause time.Duration) (time.Duration, bool) {
	doubled := firstDowntime << (max(0, min(passes, maxPasses)-patientPasses) / 2)
	return min(doubled, maxPause/4), passes <= maxPasses
}

// migrate sends the memory, and finishes the mirrors in the pause.
func (e *emigrant) migrate(ctx context.Context, hardware qemu.Hardware) error {
	if err := e.record.set(migrating); err != nil {
		return err
	}
	err := e.driver.allowStreams(e.carrier, qemu.Accelerator{Kind: hardware.Accelerator, Arch: e.driver.arch.Name}, e.described, len(e.mirrored)+1)
	if err != nil {
		return err
	}
	for _, one := range e.mirrored {
		syncFile(one.From.Path) // best effort: it leaves QEMU little to flush during the pause
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(limited, e.remote.relays.cut)
	overdue := time.AfterFunc(e.MaxPause, func() { cancel(e.pauseTooLong()) })
	overdue.Stop()
	defer overdue.Stop()
	paused := sync.OnceFunc(func() {
		overdue.Reset(e.MaxPause)
		e.order.Pausing()
	})
	err = e.carrier.talk(limited, func(monitor *qemu.Monitor) error {
		if err := e.sendMemory(limited, monitor, hardware.LosesWrites(), paused); err != nil {
			return err
		}
		return e.switchOver(limited, monitor)
	})
	if err != nil {
		return cmp.Or(context.Cause(limited), err)
	}
	return e.record.set(departed)
}

// sendMemory returns when QEMU has paused the guest for the last pass.
func (e *emigrant) sendMemory(ctx context.Context, monitor *qemu.Monitor, pauseFirst bool, paused func()) error {
	if err := expect(ctx, monitor, qemu.Running); err != nil {
		return err
	}
	sockets, err := e.remote.call(ctx, request{Step: stepMemory}, memoryStream)
	if err != nil {
		return err
	}
	if pauseFirst {
		paused()
		err = monitor.Pause(ctx)
	}
	allowed, _ := downtime(0, e.MaxPause)
	if err == nil {
		err = monitor.Migrate(ctx, sockets[0], allowed)
	}
	if closeAll(sockets); err != nil {
		return err
	}
	sent, moved := int64(0), time.Now()
	return monitor.AwaitMigration(ctx, paused, func(m qemu.Migration) (bool, error) {
		if m.Held() {
			paused()
			return true, nil
		}
		e.Report(cluster.CopyProgress{Step: "copying the memory", Done: m.Memory.Transferred, Total: m.Memory.Transferred + m.Memory.Remaining})
		if m.Memory.Transferred != sent {
			sent, moved = m.Memory.Transferred, time.Now()
		}
		next, hopeful := downtime(m.Memory.Passes, e.MaxPause)
		switch limit := e.driver.Scaled(stallLimit); {
		case m.Err() != nil:
			return false, m.Err()
		case time.Since(moved) > limit:
			return false, interrupted("the target has received nothing for %s; check the network", limit)
		case !hopeful:
			return false, fmt.Errorf("%w: the guest changes its memory faster than it can be sent, even when it is slowed down; "+
				"raise --bandwidth or --max-pause, or move it with --restart", cluster.ErrConflict)
		case next != allowed:
			allowed = next
			return false, monitor.SetDowntime(ctx, next)
		}
		return false, e.checkMirrors(ctx, monitor)
	})
}

// switchOver completes the disks of the paused guest, and then its memory and devices.
func (e *emigrant) switchOver(ctx context.Context, monitor *qemu.Monitor) error {
	if len(e.mirrored) > 0 {
		if err := e.finishMirrors(ctx, monitor); err != nil {
			return err
		}
		if err := monitor.DropMirrors(ctx); err != nil {
			return err
		}
	}
	if err := monitor.SwitchOver(ctx); err != nil {
		return err
	}
	if err := monitor.AwaitMigration(ctx, nil, func(m qemu.Migration) (bool, error) { return m.Completed(), m.Err() }); err != nil {
		return err
	}
	_, err := e.remote.call(ctx, request{Step: stepEnd})
	return err
}

// cancelMigration resumes a guest at any stage of its migration, even if ctx has ended.
func (d *Driver) cancelMigration(ctx context.Context, c carrier) error {
	return d.undo(ctx, c, func(ctx context.Context) error {
		return c.talk(ctx, func(monitor *qemu.Monitor) error {
			if err := monitor.CancelMigration(ctx); err != nil {
				return err
			}
			status, err := monitor.Status(ctx)
			if status == qemu.Paused || status == qemu.Migrated {
				err = monitor.Continue(ctx)
			}
			return err
		})
	})
}

// restoreCPULimit takes migrationCPU back.
func (d *Driver) restoreCPULimit(ctx context.Context, c carrier) error {
	return d.undo(ctx, c, func(context.Context) error {
		described, err := c.describe()
		if err != nil {
			return err
		}
		return cgroup.LimitCPU(cgroup.Root, d.Group(c.ID), described.VCPUs)
	})
}
