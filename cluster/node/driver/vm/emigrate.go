package vm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
)

var _ driver.Migrator = (*Driver)(nil)

// Emigrate implements driver.Migrator.
func (d *Driver) Emigrate(ctx context.Context, id string, e driver.Emigration) error {
	return driver.Classify(cluster.Wrap(d.newEmigrant(id, e).send(ctx), "send the virtual machine"))
}

// emigrant is the state of one Emigrate call.
type emigrant struct {
	copier
	order driver.Emigration
}

func (d *Driver) newEmigrant(id string, e driver.Emigration) *emigrant {
	if e.CaughtUp == nil {
		e.CaughtUp = func(context.Context) error { return nil }
	}
	if e.Pausing == nil {
		e.Pausing = func() {}
	}
	if e.Report == nil {
		e.Report = func(cluster.CopyProgress) {}
	}
	copies := driver.DiskCopies{Disks: e.Disks, MaxPause: cmp.Or(e.MaxPause, time.Duration(cluster.DefaultMovePause)), Report: e.Report}
	remote := &sender{streams: e.Streams, disks: e.Disks, answered: make(chan struct{}, 1), ended: make(chan struct{})}
	return &emigrant{copier{DiskCopies: copies, driver: d, carrier: d.carrier(id), remote: remote}, e}
}

func (e *emigrant) send(outer context.Context) (err error) {
	var running bool
	if e.described, running, err = e.carrier.inspect(); err != nil && !errors.Is(err, cluster.ErrNotFound) { // its volumes may exist without it
		return err
	}
	if e.order.Live && !running {
		return interrupted("the instance has stopped")
	}
	if e.remote.control, err = e.order.Streams(outer, controlStream); err != nil {
		return err
	}
	defer e.remote.control.Close()
	defer context.AfterFunc(outer, func() { e.remote.control.Close() })()
	ctx, cancel := context.WithCancelCause(outer)
	defer cancel(nil)
	context.AfterFunc(ctx, e.remote.relays.cut)
	go e.remote.listen(cancel)
	if running {
		err = e.sendRunning(ctx)
	} else {
		err = e.sendStopped(ctx)
	}
	if err == nil || errors.Is(err, cluster.ErrConflict) {
		return err
	}
	return e.explain(outer, cmp.Or(context.Cause(ctx), err), running)
}

// explain replaces an error that only says that a mirror or a stream broke with its reason.
func (e *emigrant) explain(ctx context.Context, err error, wasRunning bool) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, cluster.ErrConflict), errors.Is(err, cluster.ErrNoCapacity):
		return err
	case wasRunning && e.driver.hasEnded(e.carrier):
		return interrupted("the instance stopped during the move")
	}
	if refusal := e.remote.verdict(e.driver.Scaled(verdictWait)); refusal != nil {
		return refusal
	}
	return cluster.WithCause(err, cluster.CauseInterrupted)
}

func (e *emigrant) sendStopped(ctx context.Context) error {
	before := modified(e.Disks)
	if err := e.sendIdle(ctx, e.Disks); err != nil {
		return err
	}
	if err := e.order.CaughtUp(ctx); err != nil {
		return err
	}
	if running, err := e.carrier.Running(); err != nil {
		return err
	} else if running || !slices.Equal(before, modified(e.Disks)) {
		return interrupted("the instance was started during the move")
	}
	_, err := e.remote.call(ctx, request{Step: stepEnd})
	return err
}

// modified returns the disks' modification times; 0 for a disk that is missing.
func modified(disks []driver.DiskCopy) []int64 {
	times := make([]int64, len(disks))
	for i, one := range disks {
		if info, err := os.Stat(one.From.Path); err == nil {
			times[i] = info.ModTime().UnixNano()
		}
	}
	return times
}

// sendIdle sends disks that nothing writes to. It does not lock them, so that a start succeeds.
func (e *emigrant) sendIdle(ctx context.Context, disks []driver.DiskCopy) error {
	if len(disks) == 0 {
		return nil
	}
	if err := e.announce(ctx, request{Step: stepReceive}, disks); err != nil {
		return err
	}
	var sources []qemu.Disk
	for _, one := range disks {
		source := qemu.Disk{ID: nodeOf(one), Path: one.From.Path, Format: string(one.From.Format), ReadOnly: true, Flat: !e.isOverlay(one)}
		if !source.Flat {
			source.Backing = &qemu.Backing{Path: e.carrier.File(baseFile), Format: e.described.Base}
		}
		sources = append(sources, source)
	}
	h, err := e.driver.startHelper(ctx, qemu.TCG, sources)
	if err != nil {
		return err
	}
	defer h.end()
	idle := copier{DiskCopies: e.DiskCopies, driver: e.driver, remote: e.remote, mirrored: disks}
	idle.MaxPause = e.driver.Scaled(stallLimit) // no guest waits
	if err := idle.mirrorWith(ctx, h.Monitor); err != nil {
		return err
	}
	_, err = e.remote.call(ctx, request{Step: stepSettle})
	return err
}

// mirrorWith runs the mirrors of a helper from start to end.
func (c *copier) mirrorWith(ctx context.Context, monitor *qemu.Monitor) error {
	if err := c.connectMirrors(ctx, monitor); err != nil {
		return err
	}
	for _, one := range c.mirrored {
		if err := c.startMirror(ctx, monitor, one); err != nil {
			return err
		}
	}
	err := c.await(ctx, monitor, false, func(mirrors []qemu.Mirror) bool {
		done, total := progress(mirrors)
		c.Report(cluster.CopyProgress{Step: "copying the disks", Done: done, Total: total})
		return all(mirrors, isReady)
	})
	if err != nil {
		return err
	}
	return c.finishMirrors(ctx, monitor)
}

// announce makes the target create disks.
func (e *emigrant) announce(ctx context.Context, r request, disks []driver.DiskCopy) (err error) {
	r.Sizes = map[int]int64{}
	for _, one := range disks {
		if r.Sizes[slices.Index(e.Disks, one)], err = disk.Size(one.From); err != nil {
			return err
		}
	}
	_, err = e.remote.call(ctx, r)
	return err
}

func (e *emigrant) sendRunning(ctx context.Context) (err error) {
	if e.record, err = e.carrier.awaitRecord(ctx); err != nil {
		return err
	}
	defer e.record.Close()
	if err := e.driver.undoCopy(ctx, e.carrier, e.record); err != nil { // clean up after a killed launcher
		return err
	}
	if err := e.record.set(copying); err != nil {
		return err
	}
	if err = e.depart(ctx); err != nil && e.carrier.copyStage() != stopping { // a shutdown takes long, and is left to Stay
		e.remote.relays.cut()
		if failed := e.driver.undoCopy(ctx, e.carrier, e.record); failed != nil {
			e.driver.Logger.Warn("cannot undo a failed migration; retrying", "instance", e.carrier.ID, "error", failed)
		}
	}
	return err
}

func (e *emigrant) depart(ctx context.Context) error {
	if err := cgroup.LimitCPU(cgroup.Root, e.driver.Group(e.carrier.ID), e.described.VCPUs+migrationCPU); err != nil {
		return err
	}
	if err := e.carrier.talk(ctx, func(monitor *qemu.Monitor) error { return e.sortDisks(ctx, monitor) }); err != nil {
		return err
	}
	before := modified(e.idle)
	if err := e.sendIdle(ctx, e.idle); err != nil {
		return err
	}
	hardware, err := e.prepareTarget(ctx)
	if err != nil {
		return err
	}
	if len(e.mirrored) > 0 {
		if err := e.mirror(ctx); err != nil {
			return err
		}
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	for _, one := range e.mirrored {
		go writeBehind(writing, one.From.Path)
	}
	if err := e.whileMirroring(ctx, e.order.CaughtUp); err != nil {
		return err
	}
	if !slices.Equal(before, modified(e.idle)) {
		return interrupted("a volume was attached during the move")
	}
	if e.order.Live {
		return e.migrate(ctx, hardware)
	}
	return e.shutDown(ctx)
}

// sortDisks separates the disks that the guest can write to from the idle ones.
func (e *emigrant) sortDisks(ctx context.Context, monitor *qemu.Monitor) error {
	nodes, err := monitor.Nodes(ctx)
	for _, one := range e.Disks {
		at := e.described.place(one.Volume)
		if slices.Contains(nodes, nodeOf(one)) && (at < 0 || !e.described.Volumes[at].ReadOnly) {
			e.mirrored = append(e.mirrored, one)
		} else {
			e.idle = append(e.idle, one)
		}
	}
	return err
}

// prepareTarget makes the target ready for the mirrors, and for the memory of a live migration.
func (e *emigrant) prepareTarget(ctx context.Context) (qemu.Hardware, error) {
	if !e.order.Live {
		return qemu.Hardware{}, e.announce(ctx, request{Step: stepReceive}, e.mirrored)
	}
	b, err := e.driver.blueprint(ctx, e.carrier, e.described)
	if err != nil {
		return b.Hardware, err
	}
	r := request{Step: stepAdmit}
	if r.Blueprint, err = json.Marshal(b); err != nil {
		return b.Hardware, err
	}
	if r.Seed, err = os.ReadFile(e.carrier.File(seedFile)); err != nil {
		return b.Hardware, err
	}
	if err = e.announce(ctx, r, e.mirrored); err == nil && !e.remote.pinsCPU.Load() {
		err = fmt.Errorf("%w, or upgrade ciao on the target", notLive("the target's older version of ciao could change its CPU"))
	}
	return b.Hardware, err
}

// whileMirroring calls wait, and cancels it if a mirror fails or stalls.
func (e *emigrant) whileMirroring(ctx context.Context, wait func(context.Context) error) error {
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	result := make(chan error, 1)
	go func() { result <- wait(waiting) }()
	for tick := time.Tick(turnLength); ; {
		select {
		case err := <-result:
			return err
		case <-tick:
		}
		if err := e.carrier.talk(ctx, func(monitor *qemu.Monitor) error { return e.checkMirrors(ctx, monitor) }); err != nil {
			cancel(err)
			<-result
			return err
		}
	}
}

func (e *emigrant) checkMirrors(ctx context.Context, monitor *qemu.Monitor) error {
	return e.await(ctx, monitor, false, func([]qemu.Mirror) bool { return true })
}

// Stay implements driver.Migrator.
func (d *Driver) Stay(ctx context.Context, id string) error {
	return driver.Classify(cluster.Wrap(d.stay(ctx, d.carrier(id)), "resume the virtual machine"))
}

func (d *Driver) stay(ctx context.Context, c carrier) error {
	if !cluster.ValidID(c.ID) || c.copyStage() == untouched {
		return nil
	}
	record, err := c.awaitRecord(ctx)
	if err != nil {
		return fmt.Errorf("wait for a running copy: %w", err)
	}
	defer record.Close()
	if c.copyStage() == departed {
		if err := record.set(migrating); err != nil {
			return err
		}
	}
	return d.undoCopy(ctx, c, record)
}
