package instance

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// GitCommand is the hidden command through which the host's git reaches a guest's copy. It takes
// upload-pack or receive-pack, and the remote's URL.
const GitCommand = "git-remote"

// remoteURL is a path that does not exist. It has the UUID, which survives a rename.
func remoteURL(r *state.Record) string { return "/ccloudvm/" + r.UUID }

// WithoutWrites prepares a workload for the copy of a checkout. The guest gets git, no mount of
// that checkout, and its other mounts read-only.
func WithoutWrites(spec *ccloudvm.Spec, top string) {
	if !slices.Contains(spec.Packages, "git") {
		spec.Packages = append(slices.Clip(spec.Packages), "git")
	}
	spec.VM.Mounts = slices.DeleteFunc(slices.Clone(spec.VM.Mounts), func(m ccloudvm.Mount) bool {
		target, _ := filepath.EvalSymlinks(m.Path)
		return strings.HasPrefix(target+"/", top+"/") || strings.HasPrefix(top+"/", strings.TrimSuffix(m.InGuest(), "/")+"/")
	})
	for i := range spec.VM.Mounts {
		spec.VM.Mounts[i].ReadOnly = true
	}
}

// RecordOfRemote returns the instance that a git remote's URL stands for.
func (m *Manager) RecordOfRemote(url string) (*state.Record, error) {
	names, err := m.Layout.Names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if r, err := m.Layout.Load(name); err == nil && r.Copy != nil && r.UUID == path.Base(url) {
			return r, nil
		}
	}
	return nil, &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: "the VM of this git remote no longer exists"}
}

// RegisterRemote adds or repairs the host's git remote for an instance's copy, and saves the
// record.
func (m *Manager) RegisterRemote(ctx context.Context, r *state.Record) error {
	if err := r.Copy.Register(ctx, r.Name, remoteURL(r), guest.Quote(m.Caller.Program, GitCommand)); err != nil {
		return ccloudvm.HostError("cannot add a git remote for "+r.Name, err)
	}
	return m.Layout.Save(r)
}

// sendCopy gives a new guest its clone. It comes after the layer is saved, because other checkouts
// share the layer.
func (d *Draft) sendCopy(ctx context.Context, report Report) error {
	r := d.Record
	if r.Copy == nil {
		return nil
	}
	if r.Copy.Sent == "" {
		g, err := d.m.Enter(ctx, r.Name)
		if err != nil {
			return err
		}
		defer g.Close()
		ctx, cancel := context.WithTimeout(ctx, Limit(ctx, state.SetUpLimit))
		defer cancel()
		if err = r.Copy.MakeLasting(ctx, g); err == nil {
			err = report.task("Copying the checkout", func() error { return r.Copy.Send(ctx, g) })
		}
		if err != nil {
			return ccloudvm.GuestError(err, "cannot copy %s to the guest: %v", r.Copy.Dir, err)
		}
	}
	return d.m.RegisterRemote(ctx, r)
}

// CheckFetched returns an error if an instance's copy has work that the host lacks. It starts a
// stopped instance to find out.
func (m *Manager) CheckFetched(ctx context.Context, name string) error {
	r, err := m.Layout.Load(name)
	if err != nil || r.Copy == nil || !r.Complete {
		return nil // a broken instance can be deleted
	}
	if err := m.checkDisplaced(r); err != nil {
		return err
	}
	refuse := func(format string, args ...any) error {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(format, args...) + ", or discard the work with `ccloudvm delete --force " + name + "`"}
	}
	var work gitcopy.Work
	if err = m.startCopy(ctx, name); err == nil {
		err = m.withCopy(ctx, r, func(ctx context.Context, g *guestos.Guest) (err error) {
			work, err = r.Copy.Unfetched(ctx, g)
			return err
		})
	}
	switch {
	case err != nil:
		return refuse("cannot tell whether %s has work that you have not fetched (%v): %s", name, err, copyRemedy(r))
	case len(work) == 0:
		return nil
	case work.OnBranches():
		return refuse("%s has work that this host lacks (%s): run `%s %s` in %s", name, work, r.Copy.FetchCommand(), r.Copy.Remote, r.Copy.Checkout())
	}
	return refuse("%s has work that this host lacks (%s): keep it with `ccloudvm delete --fetch %[1]s`", name, work)
}

// Fetch fetches all work in an instance's copy, and returns the host's refs that have it. It starts
// a stopped instance.
func (m *Manager) Fetch(ctx context.Context, name string) (refs []string, err error) {
	r, err := m.Layout.Load(name)
	if err != nil || r.Copy == nil || !r.Complete {
		return nil, nil // a broken instance can be deleted
	}
	if err := m.checkDisplaced(r); err != nil {
		return nil, err
	}
	if err = m.startCopy(ctx, name); err == nil {
		err = m.withCopy(ctx, r, func(ctx context.Context, g *guestos.Guest) (err error) {
			refs, err = r.Copy.Rescue(ctx, g)
			return err
		})
	}
	if err != nil && ctx.Err() != nil {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: ctx.Err(), Text: name + " is kept, because its work was not yet fetched: repeat the command"}
	}
	if err != nil {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("cannot fetch the work in %s (%v): %s, or discard the work with `ccloudvm delete --force %[1]s`", name, err, copyRemedy(r))}
	}
	return refs, nil
}

// Collect puts the work in an instance's copy on a branch of the host. It starts a stopped
// instance. After an error, the result may still name a branch with a part of the work.
func (m *Manager) Collect(ctx context.Context, name, branch string) (result gitcopy.Result, err error) {
	err = m.changeCopy(ctx, name, "collect the work in", func(ctx context.Context, c *gitcopy.Copy, g *guestos.Guest) (err error) {
		result, err = c.Collect(ctx, g, branch)
		return err
	})
	return result, err
}

// RefreshCopy makes an instance's copy equal to the checkout again, as gitcopy.Copy.Refresh does.
// It starts a stopped instance.
func (m *Manager) RefreshCopy(ctx context.Context, name string) (refreshed, behind bool, err error) {
	err = m.changeCopy(ctx, name, "refresh the copy in", func(ctx context.Context, c *gitcopy.Copy, g *guestos.Guest) (err error) {
		refreshed, behind, err = c.Refresh(ctx, g)
		return err
	})
	return refreshed, behind, err
}

// changeCopy calls work with the instance running and locked, and saves the record even if work
// fails.
func (m *Manager) changeCopy(ctx context.Context, name, what string, work func(context.Context, *gitcopy.Copy, *guestos.Guest) error) error {
	r, err := m.Layout.Load(name)
	if err != nil {
		return err
	}
	if r.Copy == nil || r.Copy.Sent == "" {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " has no copy of a checkout: create a VM with --copy"}
	}
	if _, running := m.Layout.Process(name); !running {
		if _, err := m.StartToFetch(ctx, name, nil); err != nil {
			return err
		}
	}
	g, err := m.Enter(ctx, name)
	if err != nil {
		return err
	}
	defer g.Close()
	held, r, err := m.Layout.Take(ctx, name, "fetch")
	if err != nil {
		return err
	}
	defer held.Release()
	ctx, cancel := context.WithTimeout(ctx, Limit(ctx, state.SetUpLimit))
	defer cancel()
	if err = work(ctx, r.Copy, g); err != nil {
		err = ccloudvm.GuestError(err, "cannot %s %s (%v): %s, and repeat the command", what, name, err, copyRemedy(r))
	}
	return cmp.Or(err, m.Layout.Save(r))
}

// copyRemedy says what to do if the work in an instance's copy cannot be checked or fetched.
func copyRemedy(r *state.Record) string {
	switch _, err := os.Stat(r.Copy.Checkout()); {
	case !os.IsNotExist(err):
		return "fix that"
	case r.Agent() != nil:
		return "if you have moved the checkout, run `ccloudvm agent " + r.Name + "` there"
	case r.Project != nil && r.Throwaway == nil:
		return "if you have moved the checkout, run `ccloudvm up` there first"
	}
	return "put the checkout back at " + r.Copy.Dir
}

func (m *Manager) startCopy(ctx context.Context, name string) (err error) {
	if _, running := m.Layout.Process(name); !running {
		m.Waiting.say(Message, "starting %s, to look for work that you have not fetched; if it is not deleted, it keeps running", name)
		_, err = m.StartToFetch(ctx, name, nil)
	}
	return err
}

func (m *Manager) withCopy(ctx context.Context, r *state.Record, work func(context.Context, *guestos.Guest) error) error {
	ctx, cancel := context.WithTimeout(ctx, guestos.DefaultLimit)
	defer cancel()
	g, err := m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	return work(ctx, g)
}
