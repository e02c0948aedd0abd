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

// scratchSnapshot is the snapshot from which a layer is copied. No user can choose its name.
const scratchSnapshot = "checkpoint.tmp"

// errCannotProceed means that a guest is still paused, or lacks its mounts, after a checkpoint.
var errCannotProceed = errors.New("the guest does not continue after its state was saved")

// checkpoint takes a snapshot of the running guest's disk, and saves its RAM in dir. If this
// process is killed, the next command that uses the instance calls [Manager.mend].
func (d *Draft) checkpoint(ctx context.Context, snapshot, dir string, memory *layer.Memory) (err error) {
	r := d.Record
	if !d.RoomForMemory() {
		return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
			"saving the memory of %s needs up to %d MiB of disk space: free some space", r.Name, 2*r.Spec.VM.MemMiB+state.MinFreeMiB)}
	}
	if err := d.m.checkProjectIdle(ctx, r); err != nil {
		return err
	}
	if err := os.WriteFile(d.file(state.CheckpointFile), nil, 0o600); err != nil {
		return err
	}
	err = d.pauseAndSave(ctx, snapshot, dir, memory)
	if lost := d.unpause(ctx); lost != nil {
		return errors.Join(err, fmt.Errorf("%w: %w", errCannotProceed, lost))
	}
	if err != nil {
		return err
	}
	return d.finishRAM(ctx, dir, memory)
}

func (d *Draft) pauseAndSave(ctx context.Context, snapshot, dir string, memory *layer.Memory) error {
	if err := d.m.unshare(ctx, d.Record); err != nil {
		return err
	}
	if err := d.prepareSnapshot(ctx); err != nil {
		return err
	}
	monitor, err := qemu.Dial(ctx, d.m.Layout.Socket(d.Record.Name, state.CommandSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := unplug(ctx, monitor); err != nil {
		return err
	}
	if err := monitor.Pause(ctx); err != nil {
		return err
	}
	if err := monitor.SnapshotDisk(ctx, disks.DiskNode, snapshot); err != nil {
		return err
	}
	return d.saveRAM(ctx, monitor, dir, memory)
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
	return os.Remove(d.file(state.CheckpointFile))
}

// dropScratch removes the scratch snapshot of a running instance. A leftover only takes space, and
// the next checkpoint removes it.
func (d *Draft) dropScratch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), state.DestroyLimit)
	defer cancel()
	if monitor, err := qemu.Dial(ctx, d.m.Layout.Socket(d.Record.Name, state.CommandSocket)); err == nil {
		_ = monitor.DropSnapshot(ctx, disks.DiskNode, scratchSnapshot)
		monitor.Close()
	}
}

// mend continues a locked instance whose checkpoint was killed, and mounts its shares
// again. It reports whether there was such a checkpoint.
func (m *Manager) mend(ctx context.Context, r *state.Record) (bool, error) {
	d := &Draft{Record: r, m: m}
	if _, err := os.Stat(d.file(state.CheckpointFile)); err != nil {
		return false, nil
	}
	if !d.Running() {
		return false, nil
	}
	if err := d.unpause(ctx); err != nil {
		return true, ccloudvm.HostError("cannot continue "+r.Name+" after an interrupted checkpoint", err)
	}
	d.dropScratch(ctx)
	return true, nil
}

// awaitCheckpoint returns once the guest is not in a checkpoint, during which it lacks its mounts.
func (m *Manager) awaitCheckpoint(ctx context.Context, r *state.Record) error {
	limited, cancel := context.WithTimeout(ctx, state.StateLimit(r.Spec.VM.MemMiB)+state.DestroyLimit)
	defer cancel()
	for {
		if _, err := os.Stat(m.Layout.File(r.Name, state.CheckpointFile)); err != nil {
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

// checkpointLayer makes a ready layer of the running guest. l says what it is, and what is below
// it.
func (d *Draft) checkpointLayer(ctx context.Context, l *layer.Layer) (err error) {
	r, store := d.Record, d.m.Layout.Layers()
	unlock, err := store.Lock(l.Key)
	if err != nil {
		return err
	}
	defer unlock()
	l.Name, l.Version = l.Key+"-"+strings.ReplaceAll(uuid.NewString(), "-", "")[:8], layer.Version
	l.Image, l.DiskGiB, l.Created = r.Image, r.Spec.VM.DiskGiB, time.Now()
	if err := os.Mkdir(store.Path(l.Name), 0o700); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = store.Remove(l.Name) // or else the next sweep does
		}
	}()
	d.dropScratch(ctx)
	defer d.dropScratch(ctx)
	if err := d.checkpoint(ctx, scratchSnapshot, store.Path(l.Name), l.Memory); err != nil {
		return err
	}
	if err := d.m.Disks().CopySnapshot(ctx, r, scratchSnapshot, l); err != nil {
		return err
	}
	l.Ready, l.Used = true, time.Now()
	return d.m.Disks().WithLayers(ctx, func(store layer.Store) error { return store.Save(l) })
}
