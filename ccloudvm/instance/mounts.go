package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// sortShares returns the wanted shares that a machine was started with, and those that can be
// hot-plugged. The others have to wait for the next start.
func sortShares(wanted, started []ccloudvm.Share, plugsVirtiofs bool) (there, late []ccloudvm.Share) {
	if plugsVirtiofs { // the devices that it started with may have been unplugged
		started = slices.DeleteFunc(slices.Clone(started), state.IsVirtiofs)
	}
	for _, s := range wanted {
		at := slices.IndexFunc(started, func(had ccloudvm.Share) bool { return had.Tag == s.Tag })
		switch {
		case s.Backend == ccloudvm.BackendSync:
			there = append(there, s)
		case at < 0 && s.Backend == ccloudvm.Backend9P && cmp.Or(s.SecurityModel, "none") == "none",
			at < 0 && state.IsVirtiofs(s) && plugsVirtiofs:
			late = append(late, s)
		case at >= 0 && supervisor.DeviceOf(started[at]) == supervisor.DeviceOf(s):
			there = append(there, s)
		}
	}
	return there, late
}

// sortShares sorts a record's shares for its running machine.
func (m *Manager) sortShares(r *state.Record) (there, late []ccloudvm.Share) {
	run, _ := m.Layout.Run(r.Name) // without run.json, all count as there
	return sortShares(r.Shares, m.Layout.AsStarted(r).Shares, run.PlugsVirtiofs)
}

// plug hot-plugs the devices for the record's shares, and unplugs those of removed shares. It
// returns the shares that the guest can mount now.
func (m *Manager) plug(ctx context.Context, monitor *qemu.Monitor, r *state.Record) ([]ccloudvm.Share, error) {
	there, late := m.sortShares(r)
	var devices []qemu.Share
	for _, s := range late {
		devices = append(devices, supervisor.DeviceOf(s))
	}
	if err := monitor.RemoveShares(ctx, devices, state.DestroyLimit); err != nil {
		return nil, ccloudvm.GuestError(err, "%s does not release the device of a mount; `ccloudvm restart %[1]s` removes it", r.Name)
	}
	for _, s := range late {
		var err error
		if state.IsVirtiofs(s) {
			err = supervisor.PlugVirtiofs(ctx, m.Layout, monitor, r.Name, supervisor.DeviceOf(s))
		} else {
			err = monitor.AddShare(ctx, filepath.Dir(m.Layout.Socket(r.Name, state.CommandSocket)), supervisor.DeviceOf(s))
		}
		if err == nil {
			there = append(there, s)
		} else if !errors.Is(err, qemu.ErrNoPort) {
			return nil, ccloudvm.HostError("cannot share "+s.Path, err)
		}
	}
	return there, nil
}

// share mounts the shares that the guest lacks: those added after its set-up, and all of them if
// its workload mounts none.
func (m *Manager) share(ctx context.Context, g *guestos.Guest, r *state.Record, report Report) error {
	if err := r.CheckProjectPaths(); err != nil {
		return err
	}
	shares, late := m.sortShares(r)
	if len(late) > 0 {
		monitor, err := qemu.Dial(ctx, m.Layout.Socket(r.Name, state.CommandSocket))
		if err != nil {
			return ccloudvm.HostError("QEMU is not responding", err)
		}
		defer monitor.Close()
		if shares, err = m.plug(ctx, monitor, r); err != nil {
			return err
		}
	}
	chosen := r.Shares
	err := mount(ctx, g, r, shares, report)
	if !slices.Equal(chosen, r.Shares) {
		err = errors.Join(err, m.Layout.Save(r))
	}
	if err != nil || !r.Complete || !r.HasBinds() {
		return err
	}
	return g.SetBinds(ctx, r.User, r.Project.Binds)
}

// mount mounts shares in the guest, or copies them into it. New 9p shares become copies if the
// guest's kernel has no 9p; the caller must then save the record.
func mount(ctx context.Context, g *guestos.Guest, r *state.Record, shares []ccloudvm.Share, report Report) error {
	mounted, _ := templateMounts(shares)
	tags, err := g.Mount(ctx, mounted)
	if errors.Is(err, guestos.ErrUnavailable) && r.Complete {
		report.say(Message, "warning: %s has only the mounts in its /etc/fstab: %v", r.Name, err)
	} else if err != nil {
		return ccloudvm.GuestError(err, "cannot mount a host directory in the guest: %v", err)
	}
	if copies := withCopies(shares, tags); !slices.Equal(copies, shares) {
		report.say(Message, "warning: the guest's kernel has no 9p, so directories are copied into it at each start, and its changes do not reach the host")
		shares, r.Shares = copies, withCopies(r.Shares, tags)
	}
	_, synced := templateMounts(shares)
	for _, s := range synced {
		report.say(PhaseNote, "copying %s into the guest", s.Path)
		prepare := guest.Command{Argv: []string{"sh", "-c", `mkdir -p "$1" 2>/dev/null || sudo mkdir -p "$1" && sudo chown "$2" "$1"`, "sh", s.InGuest(), r.User}}
		if err := g.Run(ctx, prepare); err != nil {
			return ccloudvm.GuestError(err, "cannot create %s in the guest: %v", s.InGuest(), err)
		}
		whole := guest.CopyOptions{Recursive: true, KeepNewer: true, Name: path.Base(s.InGuest())}
		client, err := g.SSH(ctx)
		if err != nil {
			return err
		}
		if err := client.Upload(ctx, s.Path, path.Dir(s.InGuest()), whole); err != nil {
			return ccloudvm.GuestError(err, "cannot copy %s into the guest: %v", s.Path, err)
		}
	}
	return nil
}

// remount changes a running guest's mounts from had to those of its record. It returns
// false if some have to wait for the next start.
func (m *Manager) remount(ctx context.Context, monitor *qemu.Monitor, r *state.Record, had []ccloudvm.Share) (all bool, err error) {
	if slices.Equal(had, r.Shares) {
		return true, nil
	}
	run, _ := m.Layout.Run(r.Name) // without run.json, the time limit for KVM applies
	g, err := m.reach(ctx, r, max(state.DestroyLimit, run.Stretch(state.SSHLimit)), nil)
	if err != nil {
		return false, err
	}
	defer g.Close()
	if err := g.Unmount(ctx, mountPoints(except(had, r.Shares)), true); err != nil {
		return false, &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: fmt.Sprintf("%s cannot unmount the directory; stop the programs that use it: %v", r.Name, err)}
	}
	shares, err := m.plug(ctx, monitor, r)
	if err != nil {
		return false, err
	}
	// An existing copy may hold the guest's changes, so it is not overwritten.
	due := slices.DeleteFunc(slices.Clone(shares), func(s ccloudvm.Share) bool { return s.Backend == ccloudvm.BackendSync && slices.Contains(had, s) })
	return len(shares) == len(r.Shares), mount(ctx, g, r, due, m.Waiting)
}

// checkIdle names the programs that keep a guest's RAM from being saved. Trying to unmount would
// also detect them, but would briefly take the guest_only directories away from a server.
func (m *Manager) checkIdle(ctx context.Context, r *state.Record, participle string) error {
	paths := mountPoints(r.Shares)
	if len(paths) == 0 {
		return nil
	}
	g, err := m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	programs, err := g.Busy(ctx, paths)
	if err != nil {
		return ccloudvm.GuestError(err, "cannot list the programs in %s: %v", r.Name, err)
	}
	if len(programs) == 0 {
		return nil
	}
	remedy := "end these programs"
	if r.Project != nil {
		remedy += ", which may be the project's servers"
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
		"%s cannot be %s while a mounted directory is in use by %.200s: %s", r.Name, participle, terminal.Printable(strings.Join(programs, ", ")), remedy)}
}

// unshare unmounts all shares in the guest until the next start: QEMU cannot save the RAM of a
// guest that has one mounted.
func (m *Manager) unshare(ctx context.Context, r *state.Record, participle string) error {
	paths := mountPoints(r.Shares)
	if len(paths) == 0 {
		return nil
	}
	run, _ := m.Layout.Run(r.Name) // without run.json, the time limit for KVM applies
	g, err := m.reach(ctx, r, max(state.DestroyLimit, run.Stretch(state.SSHLimit)), nil)
	if err != nil {
		return err
	}
	defer g.Close()
	if r.Complete && r.HasBinds() {
		err = g.SetBinds(ctx, r.User, nil)
	}
	if err == nil {
		err = g.Unmount(ctx, paths, false)
	}
	if err != nil {
		return errors.Join(&ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: fmt.Sprintf(
			"%s cannot be %s while a program in it uses a mounted directory: %v", r.Name, participle, err)}, m.share(ctx, g, r, nil))
	}
	return nil
}

// mountPoints returns the guest's paths of the shares that it mounts.
func mountPoints(shares []ccloudvm.Share) (paths []string) {
	mounted, _ := templateMounts(shares)
	for _, s := range mounted {
		paths = append(paths, s.InGuest())
	}
	return paths
}
