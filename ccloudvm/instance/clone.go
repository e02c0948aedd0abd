package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// machineID is systemd's name for the guest's system, which follows from the instance's UUID.
func machineID(id string) string { return strings.ReplaceAll(id, "-", "") }

// still returns an error unless the instance is complete and stopped.
func (m *Manager) still(ctx context.Context, r *state.Record, verb string) error {
	if running, err := m.clearAway(ctx, r.Name); err != nil {
		return err
	} else if running {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is running: stop it with `ccloudvm stop %[1]s`, then %s it", r.Name, verb)}
	}
	if _, suspended := m.Layout.Suspension(r.Name); suspended {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is suspended: stop it with `ccloudvm stop %[1]s`, then %s it", r.Name, verb)}
	}
	if !r.Complete {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("the creation of %s was not completed: delete it and create it again", r.Name)}
	}
	return nil
}

// Clone makes a stopped instance from another one. It has the same disk and the same machine, and
// shares nothing that should be unique: the name, the addresses, the SSH and machine identities and
// the random seed are its own. Forwards on an explicit host address stay with the original, unless
// they are NextFree.
func (m *Manager) Clone(ctx context.Context, from, name string) (ccloudvm.Instance, error) {
	held, original, err := m.Layout.Take(ctx, from, "clone")
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	defer held.Release()
	if err := m.still(ctx, original, "clone"); err != nil {
		return ccloudvm.Instance{}, err
	}
	if err := m.Disks().Check(ctx, original); err != nil {
		return ccloudvm.Instance{}, err
	}
	d, err := m.reserve(ctx, cloneRecord(original, name), original.Name, "clone")
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	defer d.Close()
	if err := d.copyMachine(ctx, original); err != nil {
		return ccloudvm.Instance{}, d.Discard(err)
	}
	return m.Get(ctx, d.Record.Name)
}

// cloneRecord is the record of a clone, without what only one instance can have.
func cloneRecord(original *state.Record, name string) *state.Record {
	r := *original
	r.Name, r.Complete, r.Phases, r.Networks = name, false, nil, nil
	r.Due, r.Snapshots = len(r.Spec.PerInstance) > 0, nil
	r.Throwaway, r.Copy, r.Secrets = nil, nil, nil
	r.Spec.VM.HostIP, r.Spec.VM.QEMUPort = "", 0
	withoutPrograms(&r)
	if r.Project != nil {
		r.Project = new(*r.Project)
		r.Project.Dir, r.Project.DirID, r.Project.Localhost = "", "", nil
	}
	r.Spec.VM.Ports = slices.DeleteFunc(slices.Clone(r.Spec.VM.Ports), func(p ccloudvm.Port) bool { return p.HostIP != "" && !p.NextFree })
	return &r
}

// copyMachine makes the disk, the seed and the keys of a clone.
func (d *Draft) copyMachine(ctx context.Context, source *state.Record) error {
	r, from := d.Record, source.Name
	if err := disks.CopyDisk(ctx, d.m.Layout, source, d.file(state.DiskFile)); err != nil {
		return ccloudvm.HostError("cannot copy the disk", err)
	}
	if r.Spec.BIOS != "" {
		if err := state.CopyFile(d.m.Layout.File(from, state.BIOSFile), d.m.Layout.File(r.Name, state.BIOSFile)); err != nil {
			return ccloudvm.HostError("cannot copy the firmware", err)
		}
	}
	original, err := os.ReadFile(d.m.Layout.File(from, state.UserDataFile))
	if err != nil {
		return ccloudvm.HostError("cannot read the cloud-config of "+from, err)
	}
	if _, err := d.Identify(d.m.Caller.Workspace(ctx), hostnameIn(original, r.Name)); err != nil {
		return err
	}
	r.Complete = true
	return d.Save()
}

// Rename gives a stopped instance, and its guest at the next start, another name.
func (m *Manager) Rename(ctx context.Context, name, to string) error {
	held, r, err := m.Layout.Take(ctx, name, "rename")
	if err != nil {
		return err
	}
	defer held.Release()
	if err := m.still(ctx, r, "rename"); err != nil {
		return err
	}
	return m.Layout.Allocate(ctx, func(names []string) error {
		if err := state.CheckName(to); err != nil {
			return err
		}
		if _, err := state.ChooseName(to, name, names); err != nil {
			return err
		}
		theirs, err := m.Layout.Hold(ctx, to, "rename")
		if err != nil {
			return err
		}
		defer theirs.Release()
		userData, err := os.ReadFile(m.Layout.File(name, state.UserDataFile))
		if err != nil {
			return ccloudvm.HostError("cannot read the cloud-config of "+name, err)
		}
		if err := os.Rename(m.Layout.Dir(name), m.Layout.Dir(to)); err != nil {
			return ccloudvm.HostError("cannot rename the instance's directory", err)
		}
		m.Layout.RemoveSockets(name)
		os.Remove(m.Layout.Dir(name) + state.LockSuffix) // held by us until we return
		r.Name = to
		withoutPrograms(r)
		// A failure from here on leaves a renamed instance, which its next start repairs.
		return errors.Join(m.Layout.Save(r), m.writeAccess(r), rewriteSeed(m.Layout, r, hostnameIn(userData, to)))
	})
}

var hostnameKey = regexp.MustCompile(`(?m)^(  "hostname": |hostname: ).*?(,?)$`)

// hostnameIn changes the host name in user data that ccloudvm wrote.
func hostnameIn(userData []byte, name string) []byte {
	return hostnameKey.ReplaceAll(userData, []byte(`${1}"`+name+`"${2}`))
}

// withoutPrograms takes the mount away that lies in the instance's own folder, for when that gets
// another name: the guest has had copies since its set-up.
func withoutPrograms(r *state.Record) {
	r.Spec.VM.Mounts = slices.DeleteFunc(slices.Clone(r.Spec.VM.Mounts), func(m ccloudvm.Mount) bool { return m.Tag == ccloudvm.ProgramsTag })
	r.Shares = slices.DeleteFunc(slices.Clone(r.Shares), func(s ccloudvm.Share) bool { return s.Tag == ccloudvm.ProgramsTag })
}
