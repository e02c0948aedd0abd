package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A checkpoint is an internal snapshot of a running instance's disk, and the RAM of the same
// instant (ADR 139). The instance's backing chain never changes.

// scratchSnapshot is the snapshot from which a layer or a fork is copied. No user can choose its
// name.
const scratchSnapshot = "checkpoint.tmp"

// errCannotProceed means that a guest is still paused, or lacks its mounts, after a checkpoint.
var errCannotProceed = errors.New("the guest does not continue after its state was saved")

// withItsMemory completes "the instance cannot be".
const withItsMemory = "saved with its memory"

// otherwise adds an alternative to the remedy of an error.
func otherwise(err error, alternative string) error {
	known, is := errors.AsType[*ccloudvm.Error](err)
	if !is || errors.Is(err, errCannotProceed) {
		return err
	}
	return &ccloudvm.Error{Class: known.Class, Cause: err, Text: err.Error() + ", or " + alternative}
}

// checkSavable refuses to save RAM that could not be used again.
func (d *Draft) checkSavable(ctx context.Context) error {
	r := d.m.Layout.AsStarted(d.Record)
	refuse := func(class error, why string) error {
		return &ccloudvm.Error{Class: class, Text: fmt.Sprintf("%s cannot be %s %s", r.Name, withItsMemory, why)}
	}
	run, _ := d.Run()
	switch status, err := d.m.askStatus(ctx, r.Name, state.CommandSocket); {
	case len(r.Spec.VM.Drives) > 0:
		return refuse(ccloudvm.ErrState, "while it has a drive, which no snapshot includes: remove the drive")
	case err != nil || status != qemu.Running:
		return refuse(ccloudvm.ErrState, "while it is paused: run `ccloudvm start "+r.Name+"`")
	case r.UsesVirtiofs() && !run.PlugsVirtiofs:
		return refuse(ccloudvm.ErrState, "because an older ccloudvm started it with a virtiofs mount: restart it")
	case !d.RoomForMemory():
		return refuse(ccloudvm.ErrHost, fmt.Sprintf("with less than %d MiB of free disk space: free some space", 2*r.Spec.VM.MemMiB+state.MinFreeMiB))
	}
	return d.m.checkIdle(ctx, d.Record, withItsMemory)
}

// checkpoint takes a snapshot of the running guest's disk, and saves its RAM in a new directory. If
// this process is killed, the next command that uses the instance calls [Manager.mend].
func (d *Draft) checkpoint(ctx context.Context, snapshot, dir string) (saved state.Suspension, err error) {
	if err := d.checkSavable(ctx); err != nil {
		return saved, err
	}
	_ = d.prepareSnapshot(ctx)           // otherwise forks start guestd themselves
	_ = syncFile(d.file(state.DiskFile)) // QEMU would, while the guest is paused
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(d.file(state.CheckpointingFile), nil, 0o600)); err != nil {
		return saved, ccloudvm.HostError("cannot save the memory of "+d.Record.Name, err)
	}
	if saved, err = d.pauseAndSave(ctx, snapshot, dir); err != nil {
		os.RemoveAll(dir) // on a full disk, the guest needs the space
		if ctx.Err() == nil && !errors.As(err, new(*ccloudvm.Error)) {
			if !d.RoomForMemory() {
				err = fmt.Errorf("%w: free some disk space", err)
			}
			err = ccloudvm.HostError("cannot save the memory of "+d.Record.Name, err)
		}
	}
	if lost := d.unpause(ctx); lost != nil {
		return saved, errors.Join(err, fmt.Errorf("%w: %w", errCannotProceed, lost))
	}
	return saved, err
}

func (d *Draft) pauseAndSave(ctx context.Context, snapshot, dir string) (s state.Suspension, err error) {
	if err := d.m.unshare(ctx, d.Record, withItsMemory); err != nil {
		return s, err
	}
	if err := d.m.flush(ctx, d.Record); err != nil { // the disk may boot without the RAM
		return s, err
	}
	monitor, err := qemu.Dial(ctx, d.m.Layout.Socket(d.Record.Name, state.CommandSocket))
	if err != nil {
		return s, err
	}
	defer monitor.Close()
	if err := unplug(ctx, monitor); err != nil {
		return s, err
	}
	if err := monitor.Pause(ctx); err != nil {
		return s, err
	}
	if err := monitor.SnapshotDisk(ctx, disks.DiskNode, snapshot); err != nil {
		return s, err
	}
	return d.saveRAM(ctx, monitor, dir)
}

// unpause returns the guest to its state before a checkpoint, however far that has come.
func (d *Draft) unpause(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), state.StateLimit(d.Record.Spec.VM.MemMiB))
	defer cancel()
	monitor, err := qemu.Dial(ctx, d.m.Layout.Socket(d.Record.Name, state.CommandSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := monitor.AbortSave(ctx); err != nil {
		return err
	}
	if err := d.proceed(ctx, monitor); err != nil {
		return err
	}
	return os.Remove(d.file(state.CheckpointingFile))
}

// dropScratch removes the scratch snapshot. A leftover only takes space, and [Manager.mend]
// removes it.
func (d *Draft) dropScratch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), state.DestroyLimit)
	defer cancel()
	_ = d.dropSnapshot(ctx, scratchSnapshot)
}

// mend cleans up after a killed checkpoint of a locked instance. It reports whether it had to
// continue the guest and mount its shares again.
func (m *Manager) mend(ctx context.Context, r *state.Record) (bool, error) {
	d := &Draft{Record: r, m: m}
	defer d.dropScratch(ctx)
	if !exists(d.file(state.CheckpointingFile)) || !d.Running() {
		return false, nil
	}
	d.sweepSnapshots() // on a full disk, the guest needs the space
	if err := d.unpause(ctx); err != nil {
		return true, ccloudvm.HostError("cannot continue "+r.Name+" after an interrupted checkpoint", err)
	}
	return true, nil
}

// awaitCheckpoint returns once the guest is not in a checkpoint, during which it lacks its mounts.
func (m *Manager) awaitCheckpoint(ctx context.Context, r *state.Record) error {
	limited, cancel := context.WithTimeout(ctx, state.StateLimit(r.Spec.VM.MemMiB)+state.DestroyLimit)
	defer cancel()
	for {
		if _, err := os.Stat(m.Layout.File(r.Name, state.CheckpointingFile)); err != nil {
			return nil
		}
		if !state.Held(m.Layout.Dir(r.Name) + state.LockSuffix) {
			if held, r, err := m.Layout.Take(ctx, r.Name, "start"); err == nil {
				defer held.Release()
				_, err = m.mend(ctx, r)
				return err
			}
		}
		if wait.Sleep(limited, briefly) != nil {
			return cmp.Or(context.Cause(ctx), error(ccloudvm.TimeoutError("another command is still saving the memory of %s", r.Name)))
		}
	}
}

// nameLayer fills in what a new layer takes from the instance whose disk it is to copy.
func (d *Draft) nameLayer(l *layer.Layer) {
	r := d.Record
	l.Name, l.Version = l.Key+"-"+strings.ReplaceAll(uuid.NewString(), "-", "")[:8], layer.Version
	l.Image, l.DiskGiB, l.Created = r.Image, r.Spec.VM.DiskGiB, time.Now()
}

// fillLayer copies a snapshot of the instance's disk to a named layer, and makes that ready.
func (d *Draft) fillLayer(ctx context.Context, snapshot string, l *layer.Layer) error {
	if err := os.MkdirAll(d.m.Layout.Layers().Path(l.Name), 0o700); err != nil {
		return err
	}
	if err := d.m.Disks().CopyToLayer(ctx, d.Record, snapshot, l); err != nil {
		return err
	}
	l.Ready, l.Used = true, time.Now()
	return d.m.Disks().WithLayers(ctx, func(store layer.Store) error { return store.Save(l) })
}

// checkpointLayer makes a ready layer of the running guest, with its RAM.
func (d *Draft) checkpointLayer(ctx context.Context, l *layer.Layer) (err error) {
	store := d.m.Layout.Layers()
	unlock, err := store.Lock(l.Key)
	if err != nil {
		return err
	}
	defer unlock()
	d.nameLayer(l)
	defer func() {
		if d.dropScratch(ctx); err != nil {
			_ = store.Remove(l.Name) // or else the next sweep does
		}
	}()
	saved, err := d.checkpoint(ctx, scratchSnapshot, store.Path(l.Name))
	if err != nil {
		return err
	}
	if err := d.finishLayerRAM(ctx, l, saved); err != nil {
		return err
	}
	return d.fillLayer(ctx, scratchSnapshot, l)
}
