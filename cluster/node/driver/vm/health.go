package vm

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

const (
	attendEvery = 2 * time.Second
	attendWait  = 5 * time.Second // how long a healthy QEMU may take to answer

	// resumeRoom is how many bytes must be free before a guest that was halted by a full disk
	// continues. Otherwise it would be halted again at once.
	resumeRoom = 4 << 20
)

// attend monitors every running machine until ctx ends. Each has its own connection and goroutine,
// so that a QEMU that does not answer does not delay the others.
func (d *Driver) attend(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	var attended sync.Map
	for ; ctx.Err() == nil; pause(ctx, nil) {
		all, err := d.List(ctx)
		if err != nil {
			d.Logger.Warn("cannot list virtual machines; they are not monitored", "error", err)
		}
		for _, id := range driver.RunningIDs(all) {
			if _, already := attended.LoadOrStore(id, true); already {
				continue
			}
			group.Go(func() {
				defer attended.Delete(id)
				d.attendOne(ctx, d.carrier(id))
				d.setProblem(id, "")
			})
		}
	}
}

const unresponsive = "QEMU does not answer; it may be frozen, or the node overloaded"

// attendOne monitors one machine until its QEMU ends.
func (d *Driver) attendOne(ctx context.Context, c carrier) {
	for ctx.Err() == nil {
		if running, err := c.Running(); err == nil && !running {
			return
		}
		monitor, err := d.greet(ctx, c)
		switch {
		case err == nil:
			d.follow(ctx, c, monitor)
			monitor.Close()
		case errors.Is(err, qemu.ErrUnresponsive), errors.Is(err, syscall.EAGAIN):
			// the socket's queue of connections is full
			d.setProblem(c.ID, unresponsive)
		}
		pause(ctx, nil)
	}
}

// greet connects to the socket for monitoring.
func (d *Driver) greet(ctx context.Context, c carrier) (monitor *qemu.Monitor, err error) {
	err = c.short(attendFile, func(path string) error {
		monitor, err = qemu.Dial(ctx, path)
		return err
	})
	return monitor, err
}

// follow asks for the machine's status until the connection ends.
func (d *Driver) follow(ctx context.Context, c carrier, monitor *qemu.Monitor) {
	for continued := false; ctx.Err() == nil; {
		d.recoverCopy(ctx, c)
		var err error
		continued, err = d.ask(ctx, c, monitor, continued)
		if errors.Is(err, qemu.ErrUnresponsive) {
			d.setProblem(c.ID, unresponsive)
		} else if err != nil {
			return
		}
		pause(ctx, monitor.Done())
	}
}

// ask queries the guest's status once. It ends QEMU if the guest has crashed or its start was never
// confirmed. A guest halted by an I/O error is not restarted, which would lose its pending writes,
// but continues when space is available. again means that the previous call resumed the guest.
func (d *Driver) ask(ctx context.Context, c carrier, monitor *qemu.Monitor, again bool) (continued bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.Scaled(attendWait))
	defer cancel()
	_, starting := d.starting.Load(c.ID) // first, because a start may end during the query
	status, err := monitor.Status(ctx)
	switch {
	case err != nil, c.Has(arrivalFile):
	case status == qemu.PreStart && !starting:
		if err = os.WriteFile(c.File(string(status)), nil, 0o600); err == nil {
			err = monitor.Quit(ctx)
		}
	case status.Crashed():
		d.setProblem(c.ID, "the guest has crashed: QEMU is in the state "+string(status))
		if err = os.WriteFile(c.File(string(status)), nil, 0o600); err == nil {
			err = monitor.Quit(ctx)
		}
	case status != qemu.IOError:
		d.setProblem(c.ID, "")
	case c.copyStage() >= migrating: // it may be about to run on another node
	case room(c.Directory) < resumeRoom:
		d.setProblem(c.ID, "the node's disk is full: the guest is paused and continues when there is space; free some space at "+d.config.Instances)
	default:
		if again {
			d.setProblem(c.ID, "a write to one of its volumes fails: the guest is paused and continues when it succeeds; check that the volume's storage has space")
		}
		return true, monitor.Continue(ctx)
	}
	return false, err
}

// pause waits until it is time to ask again, or until over is closed.
func pause(ctx context.Context, over <-chan struct{}) {
	timer := time.NewTimer(attendEvery)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-over:
	case <-timer.C:
	}
}

// setProblem records and reports what keeps a machine from working; empty is nothing.
func (d *Driver) setProblem(id, what string) {
	if what == "" {
		if _, before := d.problems.LoadAndDelete(id); before {
			d.Changed(id)
		}
	} else if before, _ := d.problems.Swap(id, what); before != what {
		d.Logger.Warn("virtual machine in trouble", "instance", id, "trouble", what)
		d.Changed(id)
	}
}

// status is the carrier's status, with what keeps a running machine from working.
func (d *Driver) status(c carrier) (driver.Status, error) {
	status, err := c.status()
	if what, known := d.problems.Load(c.ID); known && status.Condition == driver.Running {
		status.Reason = what.(string)
	}
	return status, err
}

// room is the free space of the directory's file system, in bytes.
func room(directory string) int64 {
	space, _ := diskspace.Of(directory) // an unreadable disk counts as full
	return space.Free
}
