package project

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// A checkout of ciao is a project that inherits the workload ciao, and that workload mounts the
// checkout. So `create ciao` and `up` describe the same VM there, and this file keeps it one.

const ciaoWorkload = "ciao"

// CheckoutTag is the tag with which the workload ciao mounts a checkout.
const CheckoutTag = "checkout"

// checkoutMount returns the mount of a checkout of ciao.
func checkoutMount(mounts []ccloudvm.Mount) (ccloudvm.Mount, bool) {
	for _, m := range mounts {
		if m.Tag == CheckoutTag {
			return m, true
		}
	}
	return ccloudvm.Mount{}, false
}

// CheckUnnamed refuses a `create ciao` without a name if the checkout's project has that VM.
// program is the word that starts ccloudvm, for the message.
func CheckUnnamed(ctx context.Context, m *instance.Manager, req state.CreateRequest, program string) error {
	if _, other := checkoutMount(req.Overrides.Mounts); other || req.Workload != ciaoWorkload || req.Name != "" {
		return nil
	}
	p, err := Find(m)
	if p == nil {
		return err
	}
	checkout, _ := filepath.EvalSymlinks(m.Caller.Workspace(ctx).Checkout)
	if r := p.vm(""); r != nil && r.Workload == ciaoWorkload && checkout == p.Dir {
		return refuse(ccloudvm.ErrExists, "this checkout already has the VM %s: use it with `%s up`, or pass --name to create another", r.Name, program)
	}
	return nil
}

// created returns the oldest VM that `create ciao` made for the directory, or nil if the project
// has VMs of its own.
func (p *Project) created() (oldest *state.Record) {
	if len(p.vms) > 0 {
		return nil
	}
	names, _ := p.m.Layout.Names() // Find has reported any error
	for _, name := range names {
		r, err := p.m.Record(name)
		if err != nil || r.Project != nil || r.Throwaway != nil || r.Workload != ciaoWorkload {
			continue
		}
		mount, _ := checkoutMount(r.Spec.VM.Mounts)
		if dir, _ := filepath.EvalSymlinks(mount.Path); dir == p.Dir && (oldest == nil || r.Created.Before(oldest.Created)) {
			oldest = r
		}
	}
	return oldest
}

// isCheckout reports whether the machine is the one that `create ciao` makes in its directory.
func (m machine) isCheckout() bool {
	mount, _ := checkoutMount(m.Workload.Spec.VM.Mounts)
	return m.Name == "" && m.Workload.Spec.Inherits == ciaoWorkload && mount.Path == m.link.Dir
}

// nameFor returns the name that `create ciao` would give a checkout's VM. For other machines, or if
// it is taken, the result is empty, and the VM is named after the directory.
func (p *Project) nameFor(m machine) string {
	if names, _ := p.m.Layout.Names(); m.isCheckout() && !slices.Contains(names, ciaoWorkload) {
		return ciaoWorkload
	}
	return ""
}

// linkCreated makes the VM of an earlier `create ciao` the project's. Its sizes, ports and mounts
// count as the user's own changes, so they stay.
func (p *Project) linkCreated(ctx context.Context, m machine, o Options) error {
	r := p.created()
	if r == nil || !m.isCheckout() {
		return nil
	}
	if !r.Complete {
		return refuse(ccloudvm.ErrState, "this checkout's VM %s is not set up yet: wait for its creation, or continue it with %s", r.Name, r.ResumeCommand())
	}
	o.Say("Using %s, which was created for this checkout.", r.Name)
	return p.m.Amend(ctx, r.Name, func(r *state.Record) {
		link := m.link
		// The guest has nothing yet that the file adds to the workload.
		link.Binds, link.Config = nil, new(workload.Workload).ConfigDigest()
		link.Applied.Packages = r.Spec.Packages
		r.Project, r.Spec.Inherits = &link, ciaoWorkload
		p.vms = append(p.vms, r)
	})
}
