package project

import (
	"context"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// Throwaway creates the VM of o.Request from the project's file, and runs the commands of `up` in
// it, except for servers and migrations. The project's own VMs stay as they are. A project with
// several machines needs the name of one.
func (p *Project) Throwaway(ctx context.Context, name string, o Options) (err error) {
	if err := checkPlace(p.m, p.Dir); err != nil {
		return err
	}
	if err := p.copyIf(ctx, o.Copy); err != nil {
		return err
	}
	machines, err := p.loadOrDetect(ctx, o)
	if err != nil {
		return err
	}
	if err := p.chooseEgress(ctx, machines, o); err != nil {
		return err
	}
	p.mountRepository(machines, o)
	m, err := p.single(machines, name)
	if err != nil {
		return err
	}
	flags := o.Request.Overrides
	flags.Egress, flags.Allow = nil, nil // chooseEgress has applied them
	if err := flags.Apply(m.Workload, p.m.Caller.Workspace(ctx).User); err != nil {
		return err
	}
	o.Request.Install = p.install(m, o)
	r, err := p.create(ctx, nil, m, o)
	if err != nil {
		return err
	}
	i, err := p.m.Get(ctx, r.Name)
	if err != nil {
		return err
	}
	made := newVM(i, m, true)
	made.commands = slices.DeleteFunc(made.commands, func(c command) bool { return c.server != "" || c.optional })
	made.throwaway, made.install = true, o.Request.Install
	if len(made.commands) == 0 && !m.link.Variables {
		return nil
	}
	return p.withDiskAdvice(ctx, r.Name, p.runCommands(ctx, &made, m, nil, o))
}

// loadOrDetect is load for a project that may have no file. It does not print the derived one.
func (p *Project) loadOrDetect(ctx context.Context, o Options) ([]machine, error) {
	if !p.HasFile() {
		found, err := p.detect(false)
		if err != nil {
			return nil, err
		}
		p.detected, p.notes = []byte(found.File), found.Notes
	}
	return p.load(ctx, o.Ask)
}

// single returns one of the machines, for a VM that runs beside the project's own. That VM does not
// belong to the directory, and has neither the project's network nor its fixed addresses.
func (p *Project) single(machines []machine, name string) (machine, error) {
	at := slices.IndexFunc(machines, func(m machine) bool { return m.Name == name || name == "" && len(machines) == 1 })
	if at < 0 {
		var names []string
		for _, m := range machines {
			names = append(names, m.Name)
		}
		return machine{}, refuse(ccloudvm.ErrInvalid, "the project has the machines %s: choose one with --machine", strings.Join(names, ", "))
	}
	m := machines[at]
	m.link.Dir, m.link.DirID, m.link.Localhost = "", "", nil
	if p.copied != "" {
		m.workDir, m.link.GuestDir = p.Dir, p.Dir // the project's own VM may have an older path
	}
	vm := &m.Workload.Spec.VM
	vm.Networks = except(vm.Networks, []string{m.link.Network})
	instance.WithoutSharedAddresses(vm)
	return m, nil
}
