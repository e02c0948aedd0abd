package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
)

const (
	// QEMU's memory for each mirror: buffers, the target's cache, a bitmap, and threads
	mirrorMemoryMiB = 32
	mirrorPids      = 16

	turnLength = 200 * time.Millisecond // limits each QMP connection, so that Stop can get one
	stallLimit = 5 * time.Minute        // without any progress

	writeBehindEvery = 10 * time.Millisecond
)

// mirror starts the mirrors, and returns when a short pause is enough to finish them.
func (c *copier) mirror(ctx context.Context) error {
	accelerator, err := c.driver.choose(ctx)
	if err != nil {
		return err
	}
	if err := c.driver.allowStreams(c.carrier, accelerator, c.described, len(c.mirrored)); err != nil {
		return err
	}
	for ; ; c.blocking = true {
		if err := c.startMirrors(ctx); err != nil {
			return err
		}
		outcome, err := c.followMirrors(ctx)
		if err != nil || outcome == caughtUp || c.blocking {
			return err
		}
		c.driver.Logger.Info("the guest writes faster than its disks are copied; slowing its writes down", "instance", c.carrier.ID)
		if c.remote != nil {
			c.remote.relays.cut()
		}
		if err := c.driver.dropMirrors(ctx, c.carrier); err != nil {
			return err
		}
	}
}

// allowStreams raises QEMU's limits for a number of mirrors, exports or migrations.
func (d *Driver) allowStreams(c carrier, accelerator qemu.Accelerator, described description, n int) error {
	needed := limits(accelerator, described)
	needed.MemoryMiB, needed.Pids = needed.MemoryMiB+int64(n)*mirrorMemoryMiB, needed.Pids+int64(n)*mirrorPids
	return cgroup.Raise(cgroup.Root, d.Group(c.ID), needed)
}

func (c *copier) startMirrors(ctx context.Context) error {
	if c.blocking {
		if err := os.WriteFile(c.carrier.File(blockingFile), nil, 0o600); err != nil {
			return err
		}
	}
	start := func(ctx context.Context, monitor *qemu.Monitor) error {
		for _, one := range c.mirrored {
			if err := c.startMirror(ctx, monitor, one); err != nil {
				return err
			}
		}
		return nil
	}
	needsPause := false
	err := c.carrier.talk(ctx, func(monitor *qemu.Monitor) error {
		if c.remote != nil {
			if err := c.connectMirrors(ctx, monitor); err != nil {
				return err
			}
		}
		if needsPause = monitor.MirrorStartsPaused(c.blocking); needsPause {
			return nil
		}
		return start(ctx, monitor)
	})
	if err != nil || !needsPause {
		return err
	}
	return c.whilePaused(ctx, false, func(ctx context.Context, monitor *qemu.Monitor) error {
		if err := start(ctx, monitor); err != nil {
			return err
		}
		return c.await(ctx, monitor, false, func(mirrors []qemu.Mirror) bool { return all(mirrors, qemu.Mirror.Started) })
	})
}

func (c *copier) startMirror(ctx context.Context, monitor *qemu.Monitor, one driver.DiskCopy) error {
	if c.remote != nil {
		return monitor.RunMirror(ctx, nodeOf(one), c.blocking)
	}
	size, err := disk.Size(one.From)
	if err != nil {
		return err
	}
	target, err := disk.Create(one.To, size)
	if err != nil {
		return err
	}
	return errors.Join(monitor.StartMirror(ctx, nodeOf(one), target, c.blocking), target.Close())
}

// connectMirrors opens the targets on another node. The guest stands still while QEMU waits for
// them.
func (c *copier) connectMirrors(ctx context.Context, monitor *qemu.Monitor) error {
	sockets, err := c.remote.openDisks(ctx, c.mirrored)
	if err != nil {
		return err
	}
	defer closeAll(sockets)
	limited, cancel := c.limitPause(ctx)
	defer cancel()
	for i, one := range c.mirrored {
		if err := monitor.ConnectMirror(limited, nodeOf(one), sockets[i]); err != nil {
			return cmp.Or(context.Cause(limited), fmt.Errorf("open the disks on the target: %w", err))
		}
	}
	return nil
}

// writeBehind keeps starting writeback of a mirror's target until ctx ends. Dirty pages count
// against QEMU's memory limit and would stall it. Early writeback also shortens the caller's sync.
func writeBehind(ctx context.Context, path string) {
	file, err := os.Open(path)
	if err != nil {
		return
	}
	defer file.Close()
	for tick := time.Tick(writeBehindEvery); unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) == nil; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

func (c *copier) followMirrors(ctx context.Context) (outcome verdict, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, one := range c.mirrored {
		go writeBehind(ctx, cmp.Or(one.To, one.From.Path)) // a migration must flush the source in its pause
	}
	watch := convergence{shortPause: min(time.Second, c.MaxPause/4), stallLimit: c.driver.Scaled(stallLimit)}
	for err == nil && outcome == behind {
		err = c.carrier.talk(ctx, func(monitor *qemu.Monitor) error {
			if err := expect(ctx, monitor, qemu.Running); err != nil {
				return err
			}
			begun := time.Now()
			return c.await(ctx, monitor, false, func(mirrors []qemu.Mirror) bool {
				done, total := progress(mirrors)
				c.Report(cluster.CopyProgress{Step: "copying the disks", Done: done, Total: total})
				outcome = watch.judge(mirrors, time.Now())
				return outcome != behind || time.Since(begun) > turnLength
			})
		})
	}
	if outcome == stalled {
		return outcome, fmt.Errorf("%w: QEMU has copied nothing for %s; check the node's disks", cluster.ErrTimeout, watch.stallLimit)
	}
	return outcome, err
}

// finishMirrors ends the mirrors of a paused guest, so that all targets equal their disks.
func (c *copier) finishMirrors(ctx context.Context, monitor *qemu.Monitor) error {
	if err := c.await(ctx, monitor, false, func(mirrors []qemu.Mirror) bool { return all(mirrors, isReady) }); err != nil {
		return err
	}
	var refused error // if a mirror has just failed, its own error is more specific
	for _, one := range c.mirrored {
		refused = errors.Join(refused, monitor.FinishMirror(ctx, nodeOf(one)))
	}
	err := c.await(ctx, monitor, true, func(mirrors []qemu.Mirror) bool {
		return refused != nil || all(mirrors, func(mirror qemu.Mirror) bool { return mirror.Ended })
	})
	if err != nil {
		return err
	}
	return refused
}

// await waits for the mirrors to reach a state. It fails if one fails, is missing, or ends
// unexpectedly.
func (c *copier) await(ctx context.Context, monitor *qemu.Monitor, ending bool, done func([]qemu.Mirror) bool) error {
	return monitor.AwaitMirrors(ctx, func(mirrors []qemu.Mirror) (bool, error) {
		if i := slices.IndexFunc(mirrors, func(mirror qemu.Mirror) bool { return mirror.Err != nil }); i >= 0 {
			return false, fmt.Errorf("mirror of %s: %w", mirrors[i].Disk, mirrors[i].Err)
		}
		if len(mirrors) != len(c.mirrored) || !ending && !all(mirrors, func(mirror qemu.Mirror) bool { return !mirror.Ended }) {
			return false, errors.New("a mirror ended before the pause")
		}
		if c.remote != nil {
			if err := c.remote.checkProgress(mirrors, c.stallLimit(), time.Now()); err != nil {
				return false, err
			}
		}
		return done(mirrors), nil
	})
}

// stallLimit is how long mirrors to another node may make no progress.
func (c *copier) stallLimit() time.Duration {
	if c.blocking {
		return c.MaxPause
	}
	return c.driver.Scaled(stallLimit)
}

func all(mirrors []qemu.Mirror, is func(qemu.Mirror) bool) bool {
	return !slices.ContainsFunc(mirrors, func(mirror qemu.Mirror) bool { return !is(mirror) })
}

func isReady(mirror qemu.Mirror) bool { return mirror.Ready }

func progress(mirrors []qemu.Mirror) (done, total int64) {
	for _, mirror := range mirrors {
		done, total = done+mirror.Done, total+mirror.Total
	}
	return done, total
}

type verdict int

const (
	behind    verdict = iota
	caughtUp          // a short pause can copy the rest
	diverging         // the guest writes as fast as the mirrors copy
	stalled
)

const (
	littleLeft = 8 << 20 // a backlog this small is always copied in the pause
	vainPasses = 3       // passes that leave over three quarters of the smallest backlog so far
)

// convergence tracks the mirrors' progress in passes. A pass ends when it has copied as many bytes
// as were left at its start.
type convergence struct {
	shortPause, stallLimit time.Duration

	moved time.Time // when done last changed
	done  int64

	begun       time.Time // of the pass
	from, until int64
	least       int64 // the smallest backlog at the start of a pass
	vain        int
}

func (v *convergence) judge(mirrors []qemu.Mirror, now time.Time) verdict {
	done, total := progress(mirrors)
	if v.moved.IsZero() || done != v.done {
		v.moved, v.done = now, done
	}
	left := total - done
	switch {
	case left <= littleLeft && all(mirrors, isReady):
		return caughtUp
	case now.Sub(v.moved) > v.stallLimit:
		return stalled
	case !all(mirrors, qemu.Mirror.Started), done < v.until:
		return behind
	case v.begun.IsZero():
		v.least = left
	case left <= littleLeft:
		return caughtUp
	case left < v.least/4*3:
		v.least = left
	case float64(left)*now.Sub(v.begun).Seconds() < float64(done-v.from)*v.shortPause.Seconds():
		return caughtUp
	default:
		if v.vain++; v.vain == vainPasses {
			return diverging
		}
	}
	v.begun, v.from, v.until = now, done, total
	return behind
}
