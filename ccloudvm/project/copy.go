package project

import (
	"cmp"
	"context"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// CheckoutToCopy returns the top of the checkout that contains a directory.
func CheckoutToCopy(ctx context.Context, m *instance.Manager, dir string) (string, error) {
	top, err := gitcopy.Top(ctx, dir)
	if err != nil {
		return "", refuse(ccloudvm.ErrInvalid, "--copy needs git, and a checkout that the work can return to (%v): run `git init`, or leave --copy out", err)
	}
	if checkPlace(m, top) != nil {
		return "", refuse(ccloudvm.ErrInvalid, "the guest would get a copy of the checkout %s, which contains your home or ccloudvm's data: run `git init` in %s", top, dir)
	}
	return top, nil
}

// chooseCopy decides between a copy and a mount. A project's VMs keep what they were made with.
func (p *Project) chooseCopy(ctx context.Context, flag *bool) (err error) {
	vms := p.vms
	if r := p.created(); r != nil {
		vms = append(vms, r)
	}
	switch {
	case len(vms) == 0:
	case flag == nil || *flag == (vms[0].Copy != nil):
		flag = new(vms[0].Copy != nil)
	case *flag:
		return refuse(ccloudvm.ErrState, "%s mounts this directory: use `ccloudvm run --rm --copy` beside it, or discard it and its disk with `ccloudvm delete %[1]s`", vms[0].Name)
	default:
		return refuse(ccloudvm.ErrState, "%s has a copy of this directory: run `ccloudvm delete %[1]s` first", vms[0].Name)
	}
	return p.copyIf(ctx, flag)
}

// copyIf chooses a copy if the flag says so. Without the flag it repeats the project's last choice,
// so that a guest does not get a writable mount by mistake.
func (p *Project) copyIf(ctx context.Context, flag *bool) error {
	last, err := p.previousSandbox()
	if err == nil && *cmp.Or(flag, &last.Copy) {
		p.copied, err = CheckoutToCopy(ctx, p.m, p.Dir)
	}
	return err
}

// placeCopy is placeMounts for a guest with a copy, which has the whole checkout on its own disk.
func (m *machine) placeCopy(top string) {
	m.workDir = m.link.GuestDir
	instance.WithoutWrites(&m.Workload.Spec, top)
}

// followCopy repairs the git remote, because the checkout or this program may have moved.
func (p *Project) followCopy(ctx context.Context, r *state.Record) (err error) {
	if r.Copy == nil {
		return nil
	}
	locked := p.m.Amend(ctx, r.Name, func(r *state.Record) {
		r.Copy.Dir = p.copied
		err = p.m.RegisterRemote(ctx, r)
	})
	return cmp.Or(locked, err)
}

// sayHowCopyDiffers warns about what would surprise the user of a copy: uncommitted changes in a
// new one, and another branch in an old one.
func (p *Project) sayHowCopyDiffers(ctx context.Context, r *state.Record, isNew bool, o Options) {
	if r.Copy == nil {
		return
	}
	if isNew {
		if gitcopy.HasUncommitted(ctx, p.copied) {
			o.Say("warning: %s has your uncommitted changes. If it commits them, git merges its commits only after you have committed or stashed them; `ccloudvm agent` keeps them apart.", r.Name)
		}
		return
	}
	here, _ := gitcopy.Branch(ctx, p.copied)
	_ = o.InGuest(ctx, r.Name, func(ctx context.Context, g *guestos.Guest) error { // the commands report a failure
		ctx, cancel := context.WithTimeout(ctx, guestos.DefaultLimit)
		defer cancel()
		there, err := r.Copy.GuestBranch(ctx, g)
		if err == nil && here != "" && there != here {
			o.Say("warning: %s is on the branch %q, and this checkout is on %q. `ccloudvm agent` gives each branch its own VM, and so does `ccloudvm up` in a git worktree.", r.Name, cmp.Or(there, "HEAD"), here)
		}
		return nil
	})
}
