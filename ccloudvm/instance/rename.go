package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// still returns an error unless the instance is complete and stopped.
func (m *Manager) still(ctx context.Context, r *state.Record) error {
	if running, err := m.clearAway(ctx, r.Name); err != nil {
		return err
	} else if running {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is running: stop it with `ccloudvm stop %[1]s`, then rename it", r.Name)}
	}
	if _, suspended := m.Layout.Suspension(r.Name); suspended {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is suspended: stop it with `ccloudvm stop %[1]s`, then rename it", r.Name)}
	}
	return checkComplete(r)
}

func checkComplete(r *state.Record) error {
	if r.Complete {
		return nil
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("the creation of %s was not completed: delete it and create it again", r.Name)}
}

// Rename gives a stopped instance, and its guest at the next start, another name.
func (m *Manager) Rename(ctx context.Context, name, to string) error {
	held, r, err := m.Layout.Take(ctx, name, "rename")
	if err != nil {
		return err
	}
	defer held.Release()
	if err := m.still(ctx, r); err != nil {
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
