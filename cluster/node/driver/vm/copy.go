package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
)

var _ driver.DiskCopier = (*Driver)(nil)

// rootNode is the block node name of the root disk.
const rootNode = "disk0"

// CopyDisks implements driver.DiskCopier. A running guest's disks are mirrored, and the mirrors
// finish in a pause. If the file system supports reflinks, they are cloned during the pause
// instead.
func (d *Driver) CopyDisks(ctx context.Context, id string, copies driver.DiskCopies) (time.Duration, error) {
	c := copier{driver: d, carrier: d.carrier(id), DiskCopies: copies}
	err := c.run(ctx)
	return c.pause, driver.Classify(cluster.Wrap(err, "copy the disks"))
}

// copier is the state of one CopyDisks call.
type copier struct {
	driver.DiskCopies
	driver    *Driver
	carrier   carrier
	described description

	// The disks, grouped by how they are copied.
	mirrored []driver.DiskCopy
	inPause  []driver.DiskCopy
	idle     []driver.DiskCopy // nothing writes to From

	remote *sender // the targets are on another node; nil if they are the files To

	record   copyRecord
	blocking bool          // the guest's writes wait for the mirrors
	pause    time.Duration // the longest pause so far
}

func (c *copier) run(ctx context.Context) (err error) {
	c.MaxPause = cluster.SnapshotOptions{MaxPause: cluster.Duration(c.MaxPause)}.PauseLimit()
	if c.Paused == nil {
		c.Paused = func(context.Context) error { return nil }
	}
	if c.Report == nil {
		c.Report = func(cluster.CopyProgress) {}
	}
	var running bool
	if c.described, running, err = c.carrier.inspect(); err != nil {
		return err
	}
	defer func() {
		for _, one := range c.Disks {
			os.Remove(one.To + overlaySuffix)
		}
	}()
	if running {
		err = c.live(ctx)
	} else {
		c.idle, err = c.Disks, c.Paused(ctx)
	}
	for i, one := range c.idle {
		if err == nil {
			c.Report(cluster.CopyProgress{Step: fmt.Sprintf("copying disk %d of %d", i+1, len(c.idle))})
			err = c.copyIdle(ctx, one)
		}
	}
	return err
}

func (c *copier) isOverlay(one driver.DiskCopy) bool {
	return one.Role == cluster.PartRootDisk && !c.carrier.standalone()
}

func (c *copier) copyIdle(ctx context.Context, one driver.DiskCopy) error {
	if c.isOverlay(one) {
		return disk.Convert(ctx, one.From, storage.File{Path: c.carrier.File(baseFile), Format: cluster.ImageFormat(c.described.Base)}, one.To)
	}
	return disk.Copy(ctx, one.From, one.To)
}

// live performs the steps that involve the running QEMU.
func (c *copier) live(ctx context.Context) (err error) {
	if c.GuestAgent && !c.described.GuestAgent {
		return fmt.Errorf("%w: the instance was started without a port for the guest agent; restart it", cluster.ErrConflict)
	}
	if c.record, err = c.carrier.awaitRecord(ctx); err != nil {
		return err
	}
	defer c.record.Close()
	err = c.driver.undoCopy(ctx, c.carrier, c.record) // clean up after a killed launcher
	if err == nil {
		err = c.record.set(copying)
	}
	if err == nil {
		err = c.carrier.talk(ctx, func(monitor *qemu.Monitor) error { return c.choose(ctx, monitor) })
	}
	if err == nil && len(c.mirrored) > 0 {
		err = c.mirror(ctx)
	}
	if err == nil {
		err = c.whilePaused(ctx, c.GuestAgent, c.finish)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if err != nil && c.driver.hasEnded(c.carrier) {
		err = fmt.Errorf("%w: the instance stopped during the copy; try again", cluster.ErrConflict)
	}
	return cmp.Or(err, c.driver.undoCopy(ctx, c.carrier, c.record))
}

// choose decides how each disk is copied.
func (c *copier) choose(ctx context.Context, monitor *qemu.Monitor) error {
	nodes, err := monitor.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, one := range c.Disks {
		switch {
		case one.Role == cluster.PartVariables, one.From.Format == cluster.FormatQcow2 && disk.CanClone(one.From.Path, one.To):
			c.inPause = append(c.inPause, one)
		case slices.Contains(nodes, nodeOf(one)):
			c.mirrored = append(c.mirrored, one)
		default: // if QEMU has it open after all, its file lock makes qemu-img fail
			c.idle = append(c.idle, one)
		}
	}
	return nil
}

func nodeOf(one driver.DiskCopy) string {
	switch one.Role {
	case cluster.PartRootDisk:
		return rootNode
	case cluster.PartVariables:
		return qemu.VariablesNode
	}
	return diskID(one.Volume)
}

// whilePaused calls do while the guest is paused and its writes are flushed. The guest resumes
// after MaxPause at the latest.
func (c *copier) whilePaused(ctx context.Context, freeze bool, do func(context.Context, *qemu.Monitor) error) (err error) {
	for _, one := range c.Disks {
		syncFile(one.From.Path) // best effort: it leaves QEMU little to flush during the pause
	}
	var guest *agent
	if freeze {
		if guest, err = c.driver.dialAgent(ctx, c.carrier); err != nil {
			return err
		}
	}
	if c.Pausing != nil {
		defer c.Pausing()()
	}
	begun := time.Now()
	limited, cancel := c.limitPause(ctx)
	defer cancel()
	if freeze {
		if err = c.record.set(frozen); err == nil {
			err = guest.call(limited, "guest-fsfreeze-freeze")
		}
		guest.Close()
	}
	if err == nil {
		err = c.carrier.talk(limited, func(monitor *qemu.Monitor) error { return stopFor(limited, monitor, do) })
	}
	// A socket's deadline can fire before the context's own timer does.
	if deadline, _ := limited.Deadline(); err != nil && (limited.Err() != nil || !time.Now().Before(deadline)) {
		<-limited.Done()
		err = context.Cause(limited)
	}
	err = cmp.Or(err, c.driver.resume(ctx, c.carrier, c.record))
	c.pause = max(c.pause, time.Since(begun))
	return err
}

// limitPause returns a context that ends after MaxPause. It then cuts the streams to another node,
// because QEMU may be waiting for them.
func (c *copier) limitPause(ctx context.Context) (context.Context, context.CancelFunc) {
	limited, cancel := context.WithTimeoutCause(ctx, c.MaxPause, c.pauseTooLong())
	if c.remote == nil {
		return limited, cancel
	}
	stop := context.AfterFunc(limited, c.remote.relays.cut)
	return limited, func() { stop(); cancel() }
}

func (c *copier) pauseTooLong() error {
	setting := "snapshot.max_pause"
	if c.remote != nil {
		setting = "--max-pause"
	}
	return fmt.Errorf("%w: the copy needs a pause of more than %s; raise %s, or try again when the guest writes less", cluster.ErrConflict, c.MaxPause, setting)
}

// stopFor pauses the guest and calls do. The driver's monitor does not interfere: it resumes only
// guests in the state io-error, which QEMU never changes to paused.
func stopFor(ctx context.Context, monitor *qemu.Monitor, do func(context.Context, *qemu.Monitor) error) error {
	if err := monitor.Pause(ctx); err != nil {
		return err
	}
	if err := expect(ctx, monitor, qemu.Paused); err != nil {
		return err
	}
	if err := do(ctx, monitor); err != nil {
		return err
	}
	return expect(ctx, monitor, qemu.Paused)
}

func expect(ctx context.Context, monitor *qemu.Monitor, want qemu.Status) error {
	status, err := monitor.Status(ctx)
	switch {
	case err != nil, status == want:
		return err
	case status == qemu.IOError:
		return fmt.Errorf("%w: the guest is halted because it cannot write to its disks; free some space in their storage", cluster.ErrNoCapacity)
	}
	return fmt.Errorf("%w: the guest is in the state %s, not %s; try again", cluster.ErrConflict, status, want)
}

// overlaySuffix marks the clone of a root disk that is not yet merged with its image.
const overlaySuffix = ".overlay"

// finish completes the copies while the guest is paused.
func (c *copier) finish(ctx context.Context, monitor *qemu.Monitor) error {
	if err := c.finishMirrors(ctx, monitor); err != nil {
		return err
	}
	for _, one := range c.inPause {
		to := one.To
		if c.isOverlay(one) {
			to += overlaySuffix
			c.idle = append(c.idle, driver.DiskCopy{Role: one.Role, From: disk.Qcow2(to), To: one.To})
		}
		// A reflink cannot be interrupted, and the guest must not wait for it beyond MaxPause.
		done := make(chan error, 1)
		go func() { done <- copyQuickly(ctx, one.From, to) }()
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-done:
			if err != nil {
				return err
			}
		}
	}
	return c.Paused(ctx)
}

// copyQuickly clones a qcow2 file, or converts a small raw one.
func copyQuickly(ctx context.Context, from storage.File, to string) error {
	if from.Format == cluster.FormatQcow2 {
		return disk.Clone(from.Path, to)
	}
	size, err := disk.Size(from)
	if err != nil {
		return err
	}
	file, err := os.Open(from.Path)
	if err != nil {
		return err
	}
	return errors.Join(disk.Import(ctx, file, size, to), file.Close())
}
