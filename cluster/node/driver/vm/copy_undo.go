package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
)

// copyRecord is a lock file that records how far a copy of a running machine got. A copy holds the
// lock throughout, so whoever acquires it and finds a stage must undo that stage. The stage is
// stored as the file's size, which can be set on a full disk.
type copyRecord struct{ *os.File }

type copyStage int64

const (
	untouched copyStage = iota
	copying             // there may be mirrors, and the guest may be paused
	frozen              // its file systems may be frozen, too
	migrating           // as copying, and its memory may be on its way to another node
	// as copying, and the guest is shutting down; the file's modification time is the end of its
	// grace time
	stopping
	departed // another node has the whole guest, so only Stay may resume it
)

const (
	undoWait    = time.Minute
	recordEvery = 20 * time.Millisecond
)

// blockingFile exists while the guest's writes may wait for mirrors.
const blockingFile = copyFile + ".blocking"

func (r copyRecord) set(stage copyStage) error { return r.Truncate(int64(stage)) }

func (c carrier) copyStage() copyStage {
	info, err := os.Stat(c.File(copyFile))
	if err != nil {
		return untouched
	}
	return copyStage(info.Size())
}

// lockRecord fails with syscall.EWOULDBLOCK if the record is already locked.
func (c carrier) lockRecord() (copyRecord, error) {
	file, err := os.OpenFile(c.File(copyFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return copyRecord{}, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return copyRecord{}, errors.Join(err, file.Close())
	}
	return copyRecord{file}, nil
}

func (c carrier) awaitRecord(ctx context.Context) (copyRecord, error) {
	for tick := time.Tick(recordEvery); ; {
		record, err := c.lockRecord()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return record, err
		}
		select {
		case <-ctx.Done():
			return copyRecord{}, context.Cause(ctx)
		case <-tick:
		}
	}
}

// recoverCopy cleans up after a copy whose launcher was killed, or whose own cleanup failed.
func (d *Driver) recoverCopy(ctx context.Context, c carrier) {
	if stage := c.copyStage(); stage == untouched || stage == departed {
		return
	}
	record, err := c.lockRecord()
	if err == nil {
		err = errors.Join(d.undoCopy(ctx, c, record), record.Close())
	}
	if err != nil && !errors.Is(err, syscall.EWOULDBLOCK) {
		d.Logger.Warn("cannot undo an interrupted copy of disks; retrying", "instance", c.ID, "error", err)
	}
}

// undoCopy resumes the guest and removes the mirrors of a copy, even if ctx has ended. A guest that
// is shutting down is stopped instead.
func (d *Driver) undoCopy(ctx context.Context, c carrier, record copyRecord) error {
	var err error
	switch c.copyStage() {
	case untouched:
		return nil
	case departed:
		return fmt.Errorf("%w: the instance is moving to another node", cluster.ErrConflict)
	case stopping:
		err = d.finishShutdown(ctx, c, record)
	case migrating:
		err = cmp.Or(d.cancelMigration(ctx, c), d.dropMirrors(ctx, c), d.restoreCPULimit(ctx, c))
	default:
		err = cmp.Or(d.resume(ctx, c, record), d.dropMirrors(ctx, c), d.restoreCPULimit(ctx, c))
	}
	if err != nil {
		return err
	}
	return record.set(untouched)
}

// resume continues a paused guest and thaws a frozen one, even if ctx has ended. It uses the socket
// that paused the guest, so QEMU has handled all earlier commands first.
func (d *Driver) resume(ctx context.Context, c carrier, record copyRecord) error {
	return d.undo(ctx, c, func(ctx context.Context) error {
		err := c.talk(ctx, func(monitor *qemu.Monitor) error {
			status, err := monitor.Status(ctx)
			if status == qemu.Paused {
				err = monitor.Continue(ctx)
			}
			return err
		})
		if err != nil || c.copyStage() != frozen {
			return err
		}
		guest, err := d.dialAgent(ctx, c)
		if err == nil {
			err = errors.Join(guest.call(ctx, "guest-fsfreeze-thaw"), guest.Close())
		}
		if err != nil {
			return fmt.Errorf("the guest's file systems may still be frozen, and the node keeps trying to thaw them: %w", err)
		}
		return record.set(copying)
	})
}

func (d *Driver) dropMirrors(ctx context.Context, c carrier) error {
	return d.undo(ctx, c, func(ctx context.Context) error {
		return c.talk(ctx, func(monitor *qemu.Monitor) error {
			if c.Has(blockingFile) {
				if err := cancelBlocking(ctx, monitor); err != nil {
					return err
				}
			}
			if err := monitor.DropMirrors(ctx); err != nil { // it closes files only while the guest runs
				return err
			}
			return os.RemoveAll(c.File(blockingFile))
		})
	})
}

// cancelBlocking pauses a running guest while it cancels unfinished mirrors, as
// [qemu.Monitor.DropMirrors] requires for blocking ones.
func cancelBlocking(ctx context.Context, monitor *qemu.Monitor) error {
	mirrors, err := monitor.Mirrors(ctx)
	if err != nil || all(mirrors, func(mirror qemu.Mirror) bool { return mirror.Ended }) {
		return err
	}
	if status, err := monitor.Status(ctx); status != qemu.Running {
		return err
	}
	if err = monitor.Pause(ctx); err == nil {
		err = monitor.DropMirrors(ctx)
	}
	return errors.Join(err, monitor.Continue(ctx))
}

// undo runs a cleanup step, and ignores its error if QEMU has exited.
func (d *Driver) undo(ctx context.Context, c carrier, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.Scaled(undoWait))
	defer cancel()
	if err := step(ctx); err != nil && !d.hasEnded(c) {
		return err
	}
	return nil
}

// hasEnded reports whether QEMU has exited. If QEMU no longer answers, it waits for the exit.
func (d *Driver) hasEnded(c carrier) bool {
	ctx, cancel := context.WithTimeout(context.Background(), d.Scaled(quitWait))
	defer cancel()
	status := qemu.Off
	err := c.talk(ctx, func(monitor *qemu.Monitor) (err error) {
		status, err = monitor.Status(ctx)
		return err
	})
	if err != nil || status == qemu.Off {
		c.Wait(ctx)
	}
	running, err := c.Running()
	return err == nil && !running
}

// talk calls f with a connection to QEMU.
func (c carrier) talk(ctx context.Context, f func(*qemu.Monitor) error) error {
	monitor, err := c.monitor(ctx)
	if err != nil {
		return err
	}
	defer monitor.Close()
	return f(monitor)
}
