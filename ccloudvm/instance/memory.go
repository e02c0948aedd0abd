package instance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// Suspended instances, layers, snapshots and forks all save and load RAM through this file. Saved
// files are shared by hard links, so they are never changed.

// unplug removes the devices that a resumed machine does not start with.
func unplug(ctx context.Context, monitor *qemu.Monitor) error {
	return errors.Join(monitor.RemoveShares(ctx, nil, state.DestroyLimit), monitor.RemoveChannels(ctx, true))
}

// saveRAM pauses the guest, saves its RAM in a directory, and describes the machine.
func (d *Draft) saveRAM(ctx context.Context, monitor *qemu.Monitor, dir string) (s state.Suspension, err error) {
	r := d.m.Layout.AsStarted(d.Record)
	ctx, cancel := context.WithTimeout(ctx, state.StateLimit(r.Spec.VM.MemMiB))
	defer cancel()
	run, err := d.Run()
	if err != nil {
		return s, err
	}
	s = state.Suspension{VM: r.Spec.VM, Shares: r.Shares, At: time.Now(),
		Accelerator: run.Accelerator, Woken: run.Woken, VGA: run.VGA, FreePages: run.FreePages, Guestd: run.Guestd, Netstack: run.Netstack}
	if s.Machine, err = monitor.MachineType(ctx); err != nil {
		return s, err
	}
	if s.Features, err = supervisor.HostFeatures(ctx, monitor, run.Accelerator); err != nil {
		return s, err
	}
	path := filepath.Join(dir, layer.MemoryFile)
	os.Remove(path)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return s, err
	}
	err = errors.Join(supervisor.SaveState(ctx, d.m.Layout, monitor, r, file), file.Close())
	names, _ := os.ReadFile(d.file(state.NamesFile)) // only a sandbox has it
	s.Names = string(names)
	return s, err
}

// splitRAM lets machines map the RAM that was saved in a directory, if that is possible.
func (d *Draft) splitRAM(ctx context.Context, dir string, s *state.Suspension) {
	if d.Record.With(s.VM, s.Shares).UsesVirtiofs() { // its RAM is shared with virtiofsd
		return
	}
	err := disks.SplitMemory(ctx, dir)
	if s.Split = err == nil; !s.Split {
		d.m.Log.Debug("VMs will copy the RAM snapshot instead of mapping it", "err", err)
	}
}

// syncFile waits until a file's data is on the host's disk.
func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// loadRAM makes the next launch resume from the RAM that was saved in a directory.
func (d *Draft) loadRAM(dir string, s state.Suspension) error {
	err := d.m.Layout.Forget(d.Record.Name)
	if err == nil {
		err = os.Link(filepath.Join(dir, layer.StateFile(s.Split)), d.file(state.MemoryFile))
	}
	if err == nil && s.Split {
		err = os.Link(filepath.Join(dir, layer.RAMFile), d.file(state.RAMFile))
	}
	if err == nil {
		err = state.WriteJSON(d.file(state.SuspendedFile), s)
	}
	if err != nil {
		return ccloudvm.HostError("cannot use the RAM snapshot", err)
	}
	return nil
}

// wakeLimit is how long a guest may take to answer after resuming from a RAM snapshot, with
// hardware virtualisation.
const wakeLimit = 20 * time.Second

// leaseTimer is how long guestd waits for a new DHCP lease, whatever the accelerator.
const leaseTimer = time.Minute

// Wake resumes the guest from another guest's RAM, and gives it its own identity and mounts.
func (d *Draft) Wake(ctx context.Context, host guest.Key, renewLease bool, report Report) error {
	run, err := d.Launch(ctx)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeoutCause(ctx, run.Stretch(wakeLimit)+leaseTimer, ccloudvm.TimeoutError("the guest does not answer with its new identity"))
	defer cancel()
	report.say(PhaseNote, "%s", run.Accelerator.Reason)
	r, g := d.Record, d.Guest(run.Stretch(wakeLimit))
	defer g.Close()
	id := guestos.Identity{Name: r.Name, MachineID: r.MachineID, Instance: r.UUID, HostKey: host, User: r.User, RenewLease: renewLease}
	if id.UserKey, err = d.m.PublicKey(); err != nil {
		return err
	}
	if err := g.Wake(limited, id); err != nil {
		return ccloudvm.GuestError(err, "cannot give the guest its own identity: %v", err)
	}
	if r.HostKey != host.PublicLine { // a fork has its original's until now
		r.HostKey = host.PublicLine
		if err := d.Save(); err != nil {
			return err
		}
	}
	if err := d.shareAndBind(limited, g, report); err != nil {
		return err
	}
	d.FollowHost(ctx, g, report)
	return nil
}
