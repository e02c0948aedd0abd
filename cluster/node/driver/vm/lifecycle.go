package vm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
)

const (
	// how long QEMU may take to write its caches to the disks
	quitWait  = 2 * time.Second
	killWait  = 10 * time.Second // how long a killed QEMU may take to end
	startWait = 20 * time.Second // from QEMU's start to its first answer

	pressEvery = time.Second
)

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, id string) error {
	return d.StartConfirmed(ctx, id, nil)
}

// StartConfirmed implements driver.Confirmer. QEMU starts paused. If the launcher is killed before
// the guest runs, the next one ends that QEMU and starts again; see [Driver.ask].
func (d *Driver) StartConfirmed(ctx context.Context, id string, confirm func(context.Context) error) error {
	d.starting.Store(id, true)
	defer d.starting.Delete(id)
	return driver.Classify(cluster.Wrap(d.start(ctx, d.carrier(id), confirm), "start the virtual machine"))
}

func (d *Driver) start(ctx context.Context, c carrier, confirm func(context.Context) error) error {
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: this node does not have instance %s", cluster.ErrNotFound, c.ID)
	}
	if err != nil {
		return err
	}
	if c.Has(arrivalFile) {
		if resumed, err := d.resumeArrived(ctx, c, described, confirm); resumed || err != nil {
			return err
		}
	}
	accelerator, err := d.choose(ctx)
	if err != nil {
		return err
	}
	turn, err := c.Take(ctx)
	if err != nil || turn == nil {
		return err
	}
	defer turn.Close()
	offered, err := d.offerForBoot(ctx)
	if err != nil {
		return err
	}
	accelerator.CPU = offered.cpu
	if accelerator.CrashesWhenNesting(described.threads()) {
		accelerator = accelerator.WithoutNesting()
	}
	if err := c.growRoot(ctx, described); err != nil { // the disk may be restored, or from an older generation
		return err
	}
	err = d.spawn(ctx, c, described, accelerator, turn, func(m *qemu.Machine) {
		m.Paused = confirm != nil
		setNoQueueReset(m, offered.AtLeast(7, 2))
	})
	if err != nil {
		return err
	}
	d.Changed(c.ID)
	err = c.awaitAnswer(ctx, d.Scaled(startWait))
	if confirm == nil {
		return err
	}
	if err == nil {
		err = c.release(ctx, confirm)
	}
	if err != nil { // a paused QEMU would count as running
		defer d.Changed(c.ID)
		return errors.Join(err, c.End(context.WithoutCancel(ctx), 0, d.Scaled(killWait)))
	}
	return nil
}

// release runs the guest of a paused QEMU if confirm succeeds. QEMU has opened all disks by the
// time it answers a command.
func (c carrier) release(ctx context.Context, confirm func(context.Context) error) error {
	if err := confirm(ctx); err != nil {
		return err
	}
	if err := c.talk(ctx, func(monitor *qemu.Monitor) error { return monitor.Continue(ctx) }); err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	return nil
}

func (d *Driver) spawn(ctx context.Context, c carrier, described description, accelerator qemu.Accelerator, turn *shim.Turn, adjust func(*qemu.Machine)) error {
	d.processors.Delete(c.ID)
	for _, ofLastRun := range []string{string(qemu.InternalError), string(qemu.Panicked), string(qemu.PreStart), copyFile, blockingFile} {
		if err := os.RemoveAll(c.File(ofLastRun)); err != nil {
			return err
		}
	}
	var tap *os.File
	if described.Port != "" {
		var err error
		if tap, err = d.config.Taps.OpenTap(ctx, described.Port); err != nil {
			return err
		}
	}
	var h handed
	defer h.close()
	machine, err := c.open(described, accelerator, tap, &h)
	if err != nil {
		return err
	}
	adjust(&machine)
	d.useVhost(&machine, &h)
	home, err := cgroup.Home(ctx, d.config.Mark)
	if err != nil {
		return err
	}
	join, err := cgroup.Make(cgroup.Root, filepath.Join(home, d.Group(c.ID)), limits(accelerator, described))
	if err != nil {
		return err
	}
	arguments, err := c.command(machine, join)
	if err != nil {
		return err
	}
	return turn.Start(ctx, shim.Program{Arguments: arguments, Files: h.files, Limit: maxOutput})
}

// awaitAnswer waits for QEMU's first answer, so that Start returns what keeps QEMU from running the
// guest. A guest that has already shut down is no error.
func (c carrier) awaitAnswer(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c.patience = limit
	monitor, err := c.monitor(ctx)
	if err == nil {
		return monitor.Close()
	}
	if ctx.Err() != nil {
		return err
	}
	if c.Wait(ctx) != nil { // it closed the socket, so it is about to end
		return err
	}
	status, failed := c.status()
	switch {
	case failed != nil, status.ExitCode != nil && *status.ExitCode == 0:
		return failed
	case status.Interrupted: // not the machine's fault, so another start may succeed
		return fmt.Errorf("%w: %s", cluster.ErrUnavailable, status.Reason)
	}
	return fmt.Errorf("%w: %s", cluster.ErrConflict, status.Reason)
}

// monitor connects to QEMU, which serves one client at a time. So close the connection soon.
func (c carrier) monitor(ctx context.Context) (monitor *qemu.Monitor, err error) {
	err = c.short(monitorFile, func(path string) error {
		monitor, err = qemu.DialWithin(ctx, path, c.patience)
		return err
	})
	return monitor, err
}

// Stop implements driver.Driver. It presses the power button, and cuts the power after the grace
// time.
func (d *Driver) Stop(ctx context.Context, id string, grace time.Duration) error {
	c := d.carrier(id)
	running, err := c.Running()
	if err != nil || !running || !c.Has(machineFile) {
		return driver.Classify(err)
	}
	if c.Has(arrivalFile) { // the guest must not run without a Start
		defer d.Changed(id)
		return driver.Classify(cluster.Wrap(d.reset(ctx, c), "stop the virtual machine"))
	}
	err = c.MarkStopped()
	if err == nil && grace > 0 {
		d.powerOff(ctx, c, grace)
	}
	if err == nil {
		err = c.End(ctx, d.Scaled(quitWait), d.Scaled(killWait))
	}
	d.Changed(id)
	return driver.Classify(cluster.Wrap(err, "stop the virtual machine"))
}

// powerOff presses the power button repeatedly until the machine or the grace time ends, because a
// guest that is still booting does not notice.
func (d *Driver) powerOff(ctx context.Context, c carrier, grace time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	for ctx.Err() == nil {
		if err := c.press(ctx); err != nil {
			d.Logger.Warn("cannot press the power button; retrying", "instance", c.ID, "error", err)
		}
		pause, done := context.WithTimeout(ctx, pressEvery)
		err := c.Wait(pause)
		done()
		if err == nil {
			return
		}
	}
	c.MarkKilled()
}

func (c carrier) press(ctx context.Context) error {
	monitor, err := c.monitor(ctx)
	if err != nil {
		return err
	}
	return errors.Join(monitor.Powerdown(ctx), monitor.Close())
}

// Delete implements driver.Driver.
func (d *Driver) Delete(ctx context.Context, id string) error {
	if !cluster.ValidID(id) {
		return nil
	}
	c := d.carrier(id)
	err := c.End(ctx, 0, d.Scaled(killWait))
	if err == nil {
		err = cgroup.Remove(ctx, cgroup.Root, d.Group(id))
	}
	if err == nil {
		err = os.RemoveAll(c.Directory)
	}
	d.processors.Delete(id)
	d.Changed(id)
	return driver.Classify(cluster.Wrap(err, "delete the virtual machine"))
}

// Status implements driver.Driver.
func (d *Driver) Status(_ context.Context, id string) (driver.Status, error) {
	status, err := d.status(d.carrier(id))
	return status, driver.Classify(err)
}

// List implements driver.Driver.
func (d *Driver) List(context.Context) ([]driver.Status, error) {
	var all []driver.Status
	paths, _ := filepath.Glob(d.carrier("*").File(machineFile)) // the pattern is well formed
	for _, path := range paths {
		status, err := d.status(d.carrier(filepath.Base(filepath.Dir(filepath.Dir(path)))))
		if err != nil {
			return nil, driver.Classify(err)
		}
		if status.Condition != driver.Absent {
			all = append(all, status)
		}
	}
	return all, nil
}

// Watch implements driver.Driver.
func (d *Driver) Watch(ctx context.Context) <-chan string {
	return d.Carriers.Watch(ctx, d.List, nil)
}

// Statistics implements driver.Sampler. It reports what QEMU uses, and the disk's size on the node.
func (d *Driver) Statistics(_ context.Context, ids []string) ([]cluster.InstanceStatistics, error) {
	list := d.Sample(ids)
	for i := range list {
		list[i].DiskMiB = d.carrier(list[i].Instance).diskMiB()
	}
	return list, nil
}

// diskMiB is the size of the machine's disk on the node, without its image; -1 is unknown.
func (c carrier) diskMiB() int64 {
	info, err := os.Stat(c.File(diskFile))
	if err != nil {
		return -1
	}
	return info.Sys().(*syscall.Stat_t).Blocks * 512 >> 20
}

// Clean removes all virtual machines of the node and everything they left.
func (d *Driver) Clean(ctx context.Context) error { return d.Carriers.Clean(ctx, d.Delete) }
