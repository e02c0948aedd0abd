package cli

// This file chooses an agent's VM, and makes it run.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/agent"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// choose sets the agent and the project, and returns the VM if it exists.
func (j *agentJob) choose(ctx context.Context, word string) (r *state.Record, err error) {
	name := &j.o.Request.Name
	if vm, absent := j.m.Record(word); absent == nil && vm.Agent() != nil && !slices.Contains(agent.Names(agentsDir(j.m)), word) {
		if *name != "" || j.count > 1 {
			return nil, terminal.Usage("%s is a VM: with --name or --count, write the agent instead, such as %s", word, vm.Agent().Name)
		}
		word, *name = vm.Agent().Name, word
	}
	if strings.ContainsAny(word, " \t\n") {
		return nil, terminal.Usage("name the agent before the prompt: %s", strings.Join(agent.Names(agentsDir(j.m)), ", "))
	}
	if j.kind, err = agent.Load(agentsDir(j.m), word); err != nil {
		return nil, err
	}
	if *name != "" && j.count == 1 {
		if r, _ = j.m.Record(*name); r != nil && r.Agent() == nil {
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrExists, Text: *name + " is not the VM of an agent: choose another --name"}
		}
	}
	j.project, err = project.FindOrDetect(j.m)
	if j.project != nil {
		if err := j.project.FollowAgents(ctx); err != nil {
			return nil, err
		}
		j.branch, err = j.project.Branch(ctx)
	} else if err == nil {
		err = terminal.Usage("an agent needs a git checkout that its work can return to: change to one, or run `git init`")
	}
	switch {
	case r != nil && (err != nil || j.project.AgentVM(j.branch, *name) == nil):
		if j.project = nil; !r.Complete {
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is not set up yet: on the branch %q, continue with %s", r.Name, r.Agent().Branch, r.ResumeCommand())}
		}
		return r, nil
	case err != nil:
		return nil, err
	}
	lock, err := j.project.LockAgent(ctx, j.branch, j.o)
	if err != nil {
		return nil, err
	}
	if j.unlock = func() { lock.Close() }; j.count > 1 {
		return nil, nil
	}
	return j.project.AgentVM(j.branch, *name), nil
}

// namesOfSeveral returns unused names for the VMs of --count, numbered from --name or the branch.
func (j *agentJob) namesOfSeveral() (names []string, err error) {
	taken, err := j.m.Layout.Names()
	if err != nil {
		return nil, err
	}
	base, err := state.ChooseName(j.o.Request.Name, state.Agent{Dir: j.project.Dir, Branch: j.branch}.Namesake()+"-try", nil)
	for n := 1; len(names) < j.count; n++ {
		if name := fmt.Sprint(base, "-", n); !slices.Contains(taken, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// rejoin attaches to a running agent, or reports how the last one has ended. It returns false if
// another is to be started.
func (j *agentJob) rejoin(ctx context.Context, r *state.Record, hasWords bool) (done bool, err error) {
	a := r.Agent()
	if _, running := j.m.Layout.Process(r.Name); !running && !a.Unreported {
		return false, nil
	}
	if err := j.startVM(ctx, r.Name); err != nil {
		return true, err
	}
	now, err := agentState(ctx, j.m, r.Name)
	isNew := hasWords || a.Name != j.kind.Name
	switch flags := j.o.Request.Overrides; {
	case err != nil:
		return true, err
	case now.Running && isNew:
		return true, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
			"%s is still running in %s: attach with `ccloudvm agent %[2]s`, or start another VM beside it with --name NAME", a.Name, r.Name)}
	case now.Running:
		if len(flags.Egress)+len(flags.Allow)+len(flags.Secrets) > 0 {
			if _, err := j.m.Edit(ctx, r.Name, state.Overrides{Egress: flags.Egress, Allow: flags.Allow, Secrets: flags.Secrets}, instance.Removal{}); err != nil {
				return true, err
			}
		}
		return true, j.join(ctx, r, j.urls(ctx, r, project.VM{}))
	case !a.Unreported:
		return false, nil
	case !isNew && !j.detach:
		return true, j.show(ctx, r, nil)
	}
	return false, j.report(ctx, r, now)
}

// startVM makes a VM run, with its supervisor.
func (j *agentJob) startVM(ctx context.Context, name string) error {
	i, err := j.m.Get(ctx, name)
	if err != nil || i.State == ccloudvm.StateRunning {
		return err
	}
	return j.showIfSlow(func(report instance.Report) (ccloudvm.Instance, error) {
		if i.State == ccloudvm.StateStopped { // no agent runs in it, and the next one brings its key
			return j.m.StartToFetch(ctx, name, report)
		}
		return j.m.Start(ctx, name, state.Overrides{}, report)
	})
}

// bringUp makes the VM run, with the agent installed. r is the VM, or nil if it is new.
func (j *agentJob) bringUp(ctx context.Context, r *state.Record, req project.AgentRequest) (vm project.VM, err error) {
	flags := j.o.Request.Overrides
	if r != nil && r.Complete && flags.MemMiB+flags.CPUs+flags.DiskGiB > 0 {
		return vm, terminal.Usage("%s already exists: change its size with `ccloudvm edit %[1]s`", r.Name)
	}
	if j.project != nil {
		vm, err = j.project.UpAgent(ctx, req, j.o)
		j.sayNotes(j.project.Notes())
	} else {
		vm, err = project.VM{Name: r.Name}, j.reequip(ctx, r, req)
	}
	if err != nil || r == nil {
		return vm, err
	}
	return vm, withGuest(ctx, j.m, vm.Name, func(ctx context.Context, g *guestos.Guest) error {
		if r.Agent().Name != req.Name {
			j.say("%s: installing what is missing of %s", vm.Name, j.kind.Title)
		}
		ctx, cancel := context.WithTimeout(ctx, instance.Limit(ctx, state.SetUpLimit))
		defer cancel()
		return guestos.InstallAgent(ctx, g, req.Name, req.Package)
	})
}

// reequip is bringUp for the VM of another directory or branch, whose files are not at hand.
func (j *agentJob) reequip(ctx context.Context, r *state.Record, req project.AgentRequest) error {
	if _, suspended := j.m.Layout.Suspension(r.Name); suspended {
		if err := j.startVM(ctx, r.Name); err != nil {
			return err
		}
	}
	flags := j.o.Request.Overrides
	if flags.Egress.Or(r.Spec.VM.Egress).Restricted() {
		flags.Allow = slices.Concat(flags.Allow, req.Hosts)
	}
	if _, err := j.m.Edit(ctx, r.Name, flags, instance.Removal{}); err != nil {
		return err
	}
	err := j.m.Amend(ctx, r.Name, func(r *state.Record) {
		a := r.Agent()
		a.Name, a.Package, a.Keys = req.Name, req.Package, req.Keys
	})
	if err != nil {
		return err
	}
	return j.startVM(ctx, r.Name)
}
