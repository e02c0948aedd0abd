package project

// This file brings one VM in line with the project's file.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// bringUp creates, changes and starts one VM.
func (p *Project) bringUp(ctx context.Context, m machine, o Options) (r *state.Record, vm VM, err error) {
	r = p.vm(m.Name)
	fresh := r == nil || !r.Complete
	if r == nil { // the user may have worked in an unfinished VM
		o.Request.Install = p.install(m, o)
	}
	if fresh {
		if r, err = p.create(ctx, r, m, o); err != nil {
			return nil, vm, err
		}
	}
	sayUnapplied(r, m, o)
	if err := p.followCopy(ctx, r); err != nil {
		return nil, vm, err
	}
	if err := p.change(ctx, r, m, o); err != nil {
		return nil, vm, err
	}
	if secrets := o.Request.Overrides.Secrets; len(secrets) > 0 && !fresh {
		if err := p.bindSecrets(ctx, r.Name, secrets); err != nil {
			return nil, vm, err
		}
	}
	booted, err := p.start(ctx, r.Name, o)
	if err != nil {
		return nil, vm, err
	}
	if r, err = p.m.Record(r.Name); err != nil {
		return nil, vm, err
	}
	i, err := p.m.Get(ctx, r.Name)
	if err != nil {
		return nil, vm, err
	}
	vm = newVM(i, m, booted || fresh)
	vm.install = o.Request.Install
	if r.Spec.Tools != nil && !booted && !fresh { // the user may have set a mirror after a failure
		if err := p.m.FollowChanges(ctx, r, func(e instance.Event) { o.Say("%s", e.Text) }); err != nil {
			return nil, vm, err
		}
	}
	// A stopped VM may have been restored from a snapshot that lacks the packages or tools.
	if added := except(m.link.Applied.Packages, r.Spec.Packages); r.Project.Pending || booted && (len(added) > 0 || r.Project.Retooled) {
		err = p.equip(ctx, &vm, added, o)
	}
	return r, vm, err
}

// create creates a VM, or continues the creation of the unfinished VM begun, if it is not nil.
func (p *Project) create(ctx context.Context, begun *state.Record, m machine, o Options) (*state.Record, error) {
	req := o.Request
	req.Workload, req.Loaded, req.Project, req.Copy = m.Workload.Spec.Inherits, m.Workload, &m.link, p.copied
	req.Consumer = p.Consumer() + m.Name
	req.Keep = req.Keep || req.Throwaway == nil
	var made ccloudvm.Instance
	err := o.Show(func(report instance.Report) (_ ccloudvm.Instance, err error) {
		if begun == nil {
			req.Name = cmp.Or(req.Name, p.nameFor(m))
			made, err = create.Instance(ctx, p.m, req, report)
		} else {
			made, err = create.Resume(ctx, p.m, begun.Name, req, report)
		}
		return made, err
	})
	if err != nil {
		return nil, err
	}
	return p.m.Record(made.Name)
}

// sayUnapplied warns about the settings of the file that the VM does not get.
func sayUnapplied(r *state.Record, m machine, o Options) {
	old, wanted := r.Project.Applied, m.link.Applied
	keys := needsNewVM(r.Spec, wanted)
	if r.Project.Config != m.link.Config {
		keys = append(keys, "the cloud-config")
	}
	if wanted.VM.DiskGiB < old.VM.DiskGiB {
		keys = append(keys, "a smaller disk")
	}
	if len(keys) > 0 {
		o.Say("warning: these changes need a new VM: %s. To discard the disk of %s and get one, run `ccloudvm delete %[2]s && ccloudvm up`.", strings.Join(keys, ", "), r.Name)
	}
	if removed := except(old.Packages, wanted.Packages); len(removed) > 0 {
		o.Say("Packages are not removed from %s: %s.", r.Name, strings.Join(removed, ", "))
	}
	vm := merge(old.VM, wanted.VM, r.Spec.VM)
	for _, port := range except(asChosen(wanted.VM.Ports, old.VM, r.Spec.VM), vm.Ports) {
		o.Say("warning: %s keeps your own forward of host port %d instead of the file's.", r.Name, port.Host)
	}
	for _, mount := range except(wanted.VM.Mounts, vm.Mounts) {
		o.Say("warning: %s keeps your own mount instead of the file's at %s.", r.Name, mount.InGuest())
	}
}

// change stores the edits of the file in the record, and applies them to the machine. It stops a
// machine that cannot get them while it runs.
func (p *Project) change(ctx context.Context, r *state.Record, m machine, o Options) error {
	edit := func(r *state.Record) {
		old, link := r.Project, m.link
		link.Config, link.Starting = old.Config, old.Starting
		link.Pending = old.Pending || !slices.Equal(old.Binds, link.Binds) || !slices.Equal(old.Applied.Packages, link.Applied.Packages)
		link.Retooled = old.Retooled
		if tools := link.Applied.Tools; asJSON(tools) != asJSON(old.Applied.Tools) {
			link.Pending, link.Retooled, r.Spec.Tools = true, true, ccloudvm.Tools{}
			maps.Copy(r.Spec.Tools, tools)
		}
		if link.Localhost != nil && old.Localhost != nil {
			link.Localhost = old.Localhost
		}
		link.Applied.VM = fromFile(old.Applied.VM, link.Applied.VM, r.Spec.VM)
		r.Spec.VM, r.Spec.PerBoot, r.Project = merge(old.Applied.VM, m.link.Applied.VM, r.Spec.VM), link.Applied.PerBoot, &link
		r.Spec.PerFork = link.Applied.PerFork
		r.Spec.VM.Egress = m.Workload.Spec.VM.Egress
	}
	next := *r
	edit(&next)
	from, to := r.Spec.VM, next.Spec.VM
	switch {
	case asJSON(r) == asJSON(&next):
		return nil
	case asJSON(from) == asJSON(to):
		return p.m.Amend(ctx, r.Name, edit)
	}
	more := to
	more.MemMiB -= from.MemMiB
	if err := p.m.Check(more); err != nil { // before anything is stopped
		return err
	}
	i, err := p.m.Get(ctx, r.Name)
	if err != nil {
		return err
	}
	stop := func() error {
		o.Say("Restarting %s to apply the changes.", r.Name)
		_, err := p.m.Stop(ctx, r.Name, p.m.StopLimit(r.Name))
		return err
	}
	switch suspended := i.State == ccloudvm.StateSuspended; {
	case suspended && r.Project.Dir != m.link.Dir:
		err = refuse(ccloudvm.ErrState, "%s was suspended in %s: move the project back and run `ccloudvm down`, or discard its memory with `ccloudvm quit %[1]s`", r.Name, r.Project.Dir)
	case needsRestart(from, to) && i.State != ccloudvm.StateStopped:
		err = stop()
	case suspended:
		_, err = p.start(ctx, r.Name, o)
	}
	if err != nil {
		return err
	}
	grow := 0
	if to.DiskGiB > from.DiskGiB {
		grow = to.DiskGiB
	}
	later, err := p.m.Reshape(ctx, r.Name, grow, edit)
	if err == nil && len(later) > 0 {
		return stop()
	}
	return err
}

// start starts or resumes a VM, unless it runs and has its supervisor. A start that did not finish
// is completed.
func (p *Project) start(ctx context.Context, name string, o Options) (started bool, err error) {
	i, err := p.m.Get(ctx, name)
	if err != nil {
		return false, err
	}
	r, err := p.m.Record(name)
	running := i.State == ccloudvm.StateRunning && i.Reason == ""
	if err != nil || running && !r.Project.Starting {
		return false, err
	}
	note := func(starting bool) error {
		return p.m.Amend(ctx, name, func(r *state.Record) { r.Project.Starting = starting })
	}
	live := i.State == ccloudvm.StateRunning || i.State == ccloudvm.StateUnresponsive
	if live && !running { // it is paused or has no supervisor, and its servers are still there
		if _, err := p.m.Start(ctx, name, state.Overrides{}, nil); err != nil {
			return false, &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: name + ": " + i.Reason}
		}
		if !r.Project.Starting {
			return false, nil
		}
	}
	if err := note(true); err != nil {
		return false, err
	}
	err = o.Show(func(report instance.Report) (ccloudvm.Instance, error) {
		if live {
			return i, p.m.FinishStart(ctx, name, report)
		}
		return p.m.Start(ctx, name, state.Overrides{}, report)
	})
	if err != nil {
		return false, err
	}
	return true, note(false)
}
