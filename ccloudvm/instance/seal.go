package instance

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// setUpDisk is a hard link to the disk of an instance that is being created. QEMU opens the disk by
// this name, which stays with the file that becomes a layer, while an overlay takes the disk's own
// name.
const setUpDisk = "set-up.qcow2"

// firstDisk returns the path by which a machine that starts now opens its disk.
func (l Layout) firstDisk(r *Record) string {
	own, second := l.file(r.Name, diskFile), l.file(r.Name, setUpDisk)
	os.Remove(second)
	if !r.Complete && os.Link(own, second) == nil {
		return second
	}
	return own
}

// Seal makes the instance's disk the layer's, and gives the instance an overlay on it. The guest is
// paused meanwhile; lost is set if it cannot continue. If the process is killed, a complete disk
// remains under one of the names.
func (d *Draft) Seal(ctx context.Context, l *layer.Layer) (lost, err error) {
	r := d.Record
	own, kept, next := d.m.Layout.file(r.Name, diskFile), d.m.Layout.Layers().Path(l.Name, layer.DiskFile), d.m.Layout.file(r.Name, diskFile+".next")
	defer os.Remove(next)
	monitor, err := qemu.Dial(ctx, d.m.socket(r.Name, commandSocket))
	if err != nil {
		return nil, err
	}
	defer monitor.Close()
	if l.Memory != nil && (d.m.unshare(ctx, r) != nil || unplug(ctx, monitor) != nil) {
		l.Memory = nil // a device is busy
	}
	err = errors.Join(os.Link(own, kept), overlay(ctx, kept, next, r.Spec.VM.DiskGiB))
	if err == nil {
		err = monitor.Pause(ctx)
	}
	if err == nil {
		err = os.Rename(next, own)
	}
	if err == nil {
		err = monitor.OverlayDisk(ctx, diskNode, own)
		var refused *qemu.CommandError
		if err != nil && !errors.As(err, &refused) {
			return err, nil
		}
		if err != nil {
			if undone := os.Rename(kept, own); undone != nil {
				return undone, nil
			}
		}
	}
	if err == nil && l.Memory != nil {
		if d.keepMemory(ctx, l, monitor) != nil {
			l.Memory = nil
			os.Remove(d.m.Layout.Layers().Path(l.Name, layer.MemoryFile))
		}
	}
	return d.afterSeal(ctx, monitor), err
}

// afterSeal continues the guest and mounts its shares again, whether or not there is a layer.
func (d *Draft) afterSeal(ctx context.Context, monitor *qemu.Monitor) error {
	r := d.Record
	run, _ := d.m.Layout.run(r.Name) // without notes, the limit is that of KVM
	limit := run.Stretch(sshLimit + settingsLimit)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	if err := monitor.Continue(ctx); err != nil {
		return err
	}
	monitor.Close() // QEMU serves one client on a socket, and share needs it
	if mounted, _ := templateMounts(r.Shares); len(mounted) == 0 {
		return nil
	}
	client, err := d.m.dial(ctx, r, limit)
	if err != nil {
		return err
	}
	defer client.Close()
	return d.m.share(ctx, client, r, nil)
}

// keepMemory saves the paused guest's RAM in the layer.
func (d *Draft) keepMemory(ctx context.Context, l *layer.Layer, monitor *qemu.Monitor) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stateLimit(d.Record.Spec.VM.MemMiB))
	defer cancel()
	if l.Memory.Machine, err = monitor.MachineType(ctx); err != nil {
		return err
	}
	if l.Memory.Features, err = hostFeatures(ctx, monitor, l.Memory.Accelerator); err != nil {
		return err
	}
	file, err := os.OpenFile(d.m.Layout.Layers().Path(l.Name, layer.MemoryFile), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(d.m.Layout.saveState(ctx, monitor, d.Record, file), file.Close()); err != nil {
		return err
	}
	now, err := layer.StateOf(file.Name())
	l.Memory.Bytes = now.Bytes
	return err
}

// Sealable reports whether the running machine's disk can become a layer.
func (d *Draft) Sealable() bool {
	_, err := os.Stat(d.file(setUpDisk))
	return err == nil
}

// RoomForMemory reports whether the host's disk can spare the space for a RAM snapshot.
func (d *Draft) RoomForMemory() bool {
	free, err := freeMiB(d.m.Layout.State)
	return err == nil && free > 2*d.Record.Spec.VM.MemMiB+minFreeMiB
}

// LoadMemory makes the next launch resume from a layer's RAM snapshot.
func (d *Draft) LoadMemory(from *layer.Layer) error {
	r, memory := d.Record, from.Memory
	if err := os.Link(d.m.Layout.Layers().Path(from.Name, layer.MemoryFile), d.file(memoryFile)); err != nil {
		return hostError("cannot use the RAM snapshot", err)
	}
	s := suspension{Machine: memory.Machine, Accelerator: memory.Accelerator, Features: memory.Features,
		VM: r.Spec.VM, Shares: r.Shares, At: time.Now(), Woken: true, VGA: true, FreePages: true}
	if err := writeJSON(d.file(suspendedFile), s); err != nil {
		return hostError("cannot use the RAM snapshot", err)
	}
	return nil
}
