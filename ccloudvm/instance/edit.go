package instance

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// Removal is what an instance and its host have in common no more.
type Removal struct {
	Ports  []ccloudvm.Port // by host port and protocol
	Mounts []string        // paths, of the host or of the guest
}

// Edit changes the machine of an instance. A running one has other ports, other directories and a
// larger disk at once; later are the things that it gets at its next start.
func (m *Manager) Edit(ctx context.Context, name string, o state.Overrides, without Removal) (later []string, err error) {
	return m.edit(ctx, name, o, func(r *state.Record) error {
		if err := closePorts(r, without.Ports); err != nil {
			return err
		}
		return dropMounts(r, without.Mounts)
	})
}

// edit changes a record, applies the overrides, and updates the machine to match.
func (m *Manager) edit(ctx context.Context, name string, o state.Overrides, change func(*state.Record) error) (later []string, err error) {
	err = m.onDisk(ctx, name, "edit", func(r *state.Record, monitor *qemu.Monitor) error {
		if _, suspended := m.Layout.Suspension(name); suspended {
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is suspended and cannot be changed: resume it first"}
		}
		// An instance that cannot be migrated can still be edited, except for its disk.
		if err := m.Disks().Migrate(ctx, r); err != nil && o.DiskGiB != 0 {
			return err
		}
		before, had := r.Spec.VM, r.Shares
		before.Ports = slices.Clone(before.Ports)
		if err := change(r); err != nil {
			return err
		}
		if o.DiskGiB != 0 { // an earlier release may have recorded less than the base image has
			disk, err := m.Disks().Inspect(name)
			if err != nil {
				return err
			}
			before.DiskGiB = disk.GiB()
		}
		if o.DiskGiB != 0 && o.DiskGiB < before.DiskGiB {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("the disk of %s has %d GiB, and can only grow", name, before.DiskGiB)}
		}
		if err := m.plan(ctx, r, o); err != nil {
			return err
		}
		after := r.Spec.VM
		// Deferring this would leave the guest unconfined while its owner believes it is a sandbox.
		if monitor != nil && before.Egress.Restricted() != after.Egress.Restricted() {
			return &ccloudvm.Error{Class: ccloudvm.ErrState,
				Text: fmt.Sprintf("the egress allow-list cannot be turned on or off while %s runs: run `ccloudvm stop %[1]s` first", name)}
		}
		renews := monitor != nil && len(o.Secrets) > 0
		if renews && r.Throwaway != nil { // its QEMU would end with its supervisor
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: "the keys of a throw-away VM cannot be changed while it runs: pass --secret to `ccloudvm run --rm`"}
		}
		if err := m.checkValues(r); renews && err != nil {
			return err
		}
		ports, release, err := m.preparePorts(ctx, r, before)
		if err != nil {
			return err
		}
		defer release()
		if o.DiskGiB != 0 { // also with the current size, to retry a file system that did not grow
			if err := m.grow(ctx, r, monitor); err != nil {
				return err
			}
		}
		if monitor != nil {
			if all, err := m.remount(ctx, monitor, r, had); err != nil {
				return err
			} else if !all {
				later = append(later, "mounts")
			}
			if err := ports.apply(ctx, monitor); err != nil {
				return err
			}
			later = append(later, changed(before, after)...)
		}
		if err := errors.Join(m.writeAccess(r), m.saveEdited(r, o)); err != nil || !renews {
			return err
		}
		return m.renewSecrets(ctx, r)
	})
	return later, err
}

// except are the items of a list that another one has not.
func except[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(others, item) })
}

// dropMounts takes directories away from a record.
func dropMounts(r *state.Record, paths []string) error {
	for _, path := range paths {
		named := func(m ccloudvm.Mount) bool { return m.InGuest() == state.InHome(path, r.User) }
		if !slices.ContainsFunc(r.Spec.VM.Mounts, named) {
			named = func(m ccloudvm.Mount) bool { return m.Path == path }
		}
		if !slices.ContainsFunc(r.Spec.VM.Mounts, named) {
			return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: fmt.Sprintf("%s is not shared with %s", path, r.Name)}
		}
		r.Spec.VM.Mounts = slices.DeleteFunc(slices.Clone(r.Spec.VM.Mounts), named)
		r.Shares = slices.DeleteFunc(slices.Clone(r.Shares), func(s ccloudvm.Share) bool { return named(s.Mount) })
	}
	return nil
}

// changed names what a running machine has not got yet.
func changed(before, after ccloudvm.VM) (names []string) {
	for _, part := range []struct {
		name        string
		was, wanted any
	}{
		{"CPUs", before.CPUs, after.CPUs}, {"memory", before.MemMiB, after.MemMiB},
		{"drives", before.Drives, after.Drives}, {"networks", before.Networks, after.Networks}, {"serial line", before.QEMUPort, after.QEMUPort},
	} {
		if !reflect.DeepEqual(part.was, part.wanted) {
			names = append(names, part.name)
		}
	}
	return names
}

// plan applies overrides to a record and refuses what cannot work. It saves nothing but the
// addresses in new networks.
func (m *Manager) plan(ctx context.Context, r *state.Record, o state.Overrides) error {
	err := checkComplete(r)
	if err != nil {
		return err
	}
	if o.Mounts, err = state.PlaceMounts(o.Mounts, r.User); err != nil {
		return err
	}
	hostIP := r.Spec.VM.HostIP
	origins := map[string]workload.Position{}
	if err := o.Merge(&r.Spec.VM, origins); err != nil {
		return err
	}
	if err := m.CheckSecrets(r.Spec.VM.Egress, o.Secrets); err != nil {
		return err
	}
	r.Bind(o.Secrets)
	state.Everywhere(&r.Spec.VM)
	if err := errors.Join(workload.Check(r.Spec, origins), checkMounts(o.Mounts), supervisor.CheckDrives(o.Drives), m.checkHost(r.Spec.VM)); err != nil {
		return err
	}
	if r.Spec.VM.HostIP != hostIP {
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "the address of an instance cannot be changed after it is created"}
	}
	if len(o.Mounts) > 0 {
		m.ChooseShares(ctx, r)
	}
	return m.enrol(ctx, r)
}
