package instance

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// Seal makes the instance's disk the layer's, and gives the instance an overlay on it. The guest is
// paused meanwhile; lost is set if it cannot continue. If the process is killed, a complete disk
// remains under one of the names.
func (d *Draft) Seal(ctx context.Context, l *layer.Layer) (lost, err error) {
	r := d.Record
	own, kept, next := d.m.Layout.File(r.Name, state.DiskFile), d.m.Layout.Layers().Path(l.Name, layer.DiskFile), d.m.Layout.File(r.Name, state.DiskFile+".next")
	defer os.Remove(next)
	monitor, err := qemu.Dial(ctx, d.m.Layout.Socket(r.Name, state.CommandSocket))
	if err != nil {
		return nil, err
	}
	defer monitor.Close()
	err = errors.Join(os.Link(own, kept), disks.Overlay(ctx, kept, next, r.Spec.VM.DiskGiB))
	if err == nil && l.Memory != nil && (d.m.unshare(ctx, r, "cached") != nil || unplug(ctx, monitor) != nil || d.prepareSnapshot(ctx) != nil) {
		l.Memory = nil // a device is busy, or the guest could not be woken
	}
	if err == nil {
		err = monitor.Pause(ctx)
	}
	if err == nil {
		err = os.Rename(next, own)
	}
	if err == nil {
		err = monitor.OverlayDisk(ctx, disks.DiskNode, own)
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
	dir := d.m.Layout.Layers().Path(l.Name)
	saved, unsaved := state.Suspension{}, error(os.ErrNotExist)
	if err == nil && l.Memory != nil {
		saved, unsaved = d.saveRAM(ctx, monitor, dir)
	}
	lost = d.proceed(ctx, monitor)
	if unsaved != nil || d.finishLayerRAM(ctx, l, saved) != nil {
		l.Memory = nil
		os.Remove(filepath.Join(dir, layer.MemoryFile))
	}
	return lost, err
}

// prepareSnapshot leaves the guest idle, with a guestd that can run commands without a login.
func (d *Draft) prepareSnapshot(ctx context.Context) error {
	run, _ := d.Run()
	g := d.Guest(run.LoginLimit())
	defer g.Close()
	resident, err := g.Resident(ctx) // a private one would not be in the snapshot
	if err != nil {
		return err
	}
	g.Use(resident)
	if err := g.LearnLogin(ctx); err != nil {
		return err
	}
	return g.Settle(ctx, run.Stretch(500*time.Millisecond))
}

// proceed continues the guest and mounts its shares again, whether or not there is a layer.
func (d *Draft) proceed(ctx context.Context, monitor *qemu.Monitor) error {
	r := d.Record
	run, _ := d.m.Layout.Run(r.Name) // without notes, the limit is that of KVM
	limit := run.Stretch(state.SSHLimit + settingsLimit)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	if err := monitor.Continue(ctx); err != nil {
		return err
	}
	monitor.Close() // QEMU serves one client on a socket, and share needs it
	if len(mountPoints(r.Shares)) == 0 {
		return nil
	}
	g, err := d.m.reach(ctx, r, limit, nil)
	if err != nil {
		return err
	}
	defer g.Close()
	return d.m.share(ctx, g, r, nil)
}

// finishLayerRAM completes the RAM snapshot in a layer's directory, and its description.
func (d *Draft) finishLayerRAM(ctx context.Context, l *layer.Layer, saved state.Suspension) error {
	dir, memory := d.m.Layout.Layers().Path(l.Name), l.Memory
	d.splitRAM(ctx, dir, &saved)
	rest, err := layer.StateOf(filepath.Join(dir, layer.StateFile(saved.Split)))
	ram, _ := layer.StateOf(filepath.Join(dir, layer.RAMFile)) // absent unless it is split
	memory.Machine, memory.Features, memory.Bytes, memory.RAMBytes = saved.Machine, saved.Features, rest.Bytes, ram.Bytes
	memory.Netstack, memory.Names = saved.Netstack, saved.Names
	return err
}

// Sealable reports whether the running machine's disk can become a layer.
func (d *Draft) Sealable() bool {
	_, err := os.Stat(d.file(state.SetUpDisk))
	return err == nil
}

// RoomForMemory reports whether the host's disk can spare the space for a RAM snapshot.
func (d *Draft) RoomForMemory() bool {
	free, err := state.FreeMiB(d.m.Layout.State)
	return err == nil && free > 2*d.Record.Spec.VM.MemMiB+state.MinFreeMiB
}

// LoadMemory makes the next launch resume from a layer's RAM snapshot.
func (d *Draft) LoadMemory(from *layer.Layer) error {
	r, memory := d.Record, from.Memory
	return d.loadRAM(d.m.Layout.Layers().Path(from.Name), state.Suspension{
		Machine: memory.Machine, Accelerator: memory.Accelerator, Features: memory.Features, Split: memory.RAMBytes != 0,
		VM: r.Spec.VM, Shares: r.Shares, At: time.Now(), Woken: true, VGA: true, FreePages: true, Guestd: true,
		Netstack: memory.Netstack, Names: memory.Names,
	})
}

// Shape is a digest of the guest's virtual hardware and of what runs it. A RAM snapshot can be
// restored only on a machine of the same shape. The shape is empty if the machine's RAM is never
// cached: its network peers would remember the original guest.
func (d *Draft) Shape(accelerator qemu.Accelerator) (string, error) {
	r := d.Record
	same := *r
	same.Name, same.UUID, same.MAC, same.MachineID, same.SearchDomains = "vm", uuid.Nil.String(), r.HardwareAddress(), "", nil
	same.Spec.VM.Ports = nil
	same.Shares = slices.Clone(r.Shares)
	for i := range same.Shares {
		same.Shares[i].Path = "/"
	}
	accelerator.Reason = ""
	machine, err := supervisor.Machine(&same, state.Layout{State: "/"}, accelerator, "/run")
	if err != nil || len(machine.NICs) != 1 {
		return "", err
	}
	machine.Credentials = nil // only a boot reads credentials
	machine.Shares = supervisor.WithoutVirtiofs(machine.Shares)
	arguments, err := machine.Args()
	if err != nil {
		return "", err
	}
	binary, err := exec.LookPath(r.Arch().QEMU)
	if err != nil {
		return "", err
	}
	version, err := layer.StateOf(binary)
	if err != nil {
		return "", err
	}
	guestd, err := guestos.Version() // it is part of the snapshot
	if err != nil {
		return "", err
	}
	return layer.Digest(arguments, version, guestd)
}
