package project

// This file gives a branch a VM for a coding agent. The directory's own VMs stay as they are.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/detect"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Branch returns the branch that is checked out, or "" if HEAD is detached.
func (p *Project) Branch(ctx context.Context) (string, error) {
	branch, err := gitcopy.Branch(ctx, p.Dir)
	if err != nil {
		return "", refuse(ccloudvm.ErrInvalid, "an agent needs a git checkout that its work can return to (%v): run `git init` in %s", err, p.Dir)
	}
	return branch, nil
}

// AgentVM returns the agent's VM with a name, or the branch's own if the name is empty. It returns
// nil if the project has no such VM for that branch.
func (p *Project) AgentVM(branch, name string) *state.Record {
	for _, r := range p.agents {
		if a := r.Agent(); a.Branch == branch && (r.Name == name || name == "" && !a.Named) {
			return r
		}
	}
	return nil
}

// LockAgent waits until no other command is starting the agent of a branch, or the one named by
// o.Request.Name. The caller holds the lock until it has started its own.
func (p *Project) LockAgent(ctx context.Context, branch string, o Options) (io.Closer, error) {
	file := fmt.Sprintf("%s.%.4x", p.lockFile(), sha256.Sum256([]byte(cmp.Or(o.Request.Name, " "+branch))))
	return p.lockAndClaim(ctx, file, o)
}

// FollowAgents tells the agents' VMs where the directory is, if it has moved.
func (p *Project) FollowAgents(ctx context.Context) (err error) {
	for _, r := range p.agents {
		if r.Agent().Dir == p.Dir {
			continue
		}
		if p.copied, err = CheckoutToCopy(ctx, p.m, p.Dir); err != nil {
			return err
		}
		if err := cmp.Or(p.followCopy(ctx, r), p.m.Amend(ctx, r.Name, func(r *state.Record) { r.Agent().Dir = p.Dir })); err != nil {
			return err
		}
	}
	return nil
}

// An AgentRequest asks for the VM of a coding agent.
type AgentRequest struct {
	state.Agent          // its name, package, keys and branch
	Hosts       []string // that it must reach
	Machine     string   // of a project that has several
}

// UpAgent is [Project.Up] for the VM of an agent, which is a sandbox with a copy of the checkout.
// o.Request.Name is as for [Project.AgentVM]. A failure of the project's commands is only a
// warning, because it may be what the agent is to fix.
func (p *Project) UpAgent(ctx context.Context, a AgentRequest, o Options) (VM, error) {
	lock, err := p.lockAndClaim(ctx, p.lockFile(), o)
	if err != nil {
		return VM{}, err
	}
	defer lock.Close()
	if p.copied, err = CheckoutToCopy(ctx, p.m, p.Dir); err != nil {
		return VM{}, err
	}
	for _, r := range slices.Concat(p.vms, p.agents) {
		p.granted = append(p.granted, r.Project.Granted...)
	}
	p.vms = nil
	old := p.AgentVM(a.Branch, o.Request.Name)
	if old != nil {
		p.vms, a.Machine = []*state.Record{old}, old.Project.Machine
	}
	m, err := p.agentMachine(ctx, a, old, &o)
	if err != nil {
		return VM{}, err
	}
	_, vm, err := p.bringUp(ctx, m, o)
	if err != nil {
		return vm, err
	}
	if now, _ := p.Branch(ctx); now != a.Branch {
		return vm, refuse(ccloudvm.ErrState, "the checkout has left the branch %q while %s was starting, so the agent was not started: switch back, and repeat the command", a.Branch, vm.Name)
	}
	if old != nil && old.Complete {
		if err := p.refreshCopy(ctx, vm.Name, o); err != nil {
			return vm, err
		}
	}
	vm.forAgent = true
	if err = p.runCommands(ctx, &vm, m, nil, o); errors.Is(err, ccloudvm.ErrGuest) {
		o.Say("warning: %v", p.withDiskAdvice(ctx, vm.Name, err))
		vm.commands, err = nil, nil
	}
	return vm, err
}

// agentMachine loads the machine of an agent, whose VM is old unless that is nil. It applies the
// flags in o, and removes them.
func (p *Project) agentMachine(ctx context.Context, a AgentRequest, old *state.Record, o *Options) (machine, error) {
	machines, err := p.loadOrDetect(ctx, *o)
	if err != nil {
		return machine{}, err
	}
	m, err := p.single(machines, a.Machine)
	if err != nil {
		return m, err
	}
	spec, flags := &m.Workload.Spec, &o.Request.Overrides
	list := flags.Egress
	if old != nil {
		list, m.link.GuestDir, m.workDir = list.Or(old.Spec.VM.Egress), old.Project.GuestDir, old.Project.GuestDir
	} else if len(list) == 0 {
		if list, err = p.agentEgress(*spec, *o); err != nil {
			return m, err
		}
	}
	if list.Restricted() {
		list, _ = egress.Extend(list, slices.Concat(a.Hosts, flags.Allow)) // it fails only without a list
	}
	if err := p.m.CheckSecrets(list, flags.Secrets); err != nil {
		return m, err
	}
	spec.VM.Egress, spec.Packages = list, distinct(append(slices.Clone(spec.Packages), "tmux", "ripgrep"))
	if spec.Tools == nil { // mise provides the agent's Node.js
		spec.Tools = ccloudvm.Tools{}
	}
	for _, entry := range list {
		if slices.Contains(p.granted, allowRequest(entry)) {
			m.link.Granted = append(slices.Clone(m.link.Granted), allowRequest(entry))
		}
	}
	// A disk only grows, so the file's size would override a smaller --disk at the next start.
	if spec.VM.DiskGiB = cmp.Or(flags.DiskGiB, spec.VM.DiskGiB); old != nil && old.Complete {
		spec.VM.DiskGiB = old.Project.Applied.VM.DiskGiB
	}
	a.Dir, a.DirID = p.Dir, p.id
	m.link.Applied, m.link.Agent = *spec, &a.Agent
	flags.Egress, flags.Allow = nil, nil
	if old != nil && old.Complete {
		return m, nil
	}
	return m, flags.Apply(m.Workload, p.m.Caller.Workspace(ctx).User)
}

// agentEgress returns the allow-list with which a project can be set up: the sources of its tools,
// the user's mirrors, and the project's own list. Hosts that only the file names need consent.
func (p *Project) agentEgress(spec ccloudvm.Spec, o Options) (ccloudvm.Egress, error) {
	found, err := p.detect(false)
	stored, failure := p.previousSandbox()
	if err := cmp.Or(failure, err); err != nil {
		return nil, err
	}
	more := slices.Concat(detect.EgressSets(spec, found.Egress), mirrorHosts(p.m.Caller.Mirrors(ccloudvm.Spec{Tools: ccloudvm.Tools{}})))
	if stored.List.Restricted() {
		more = append(more, stored.List...)
	}
	list, _ := egress.Extend(ccloudvm.Egress{ccloudvm.EgressNone}, except(more, []string{ccloudvm.EgressNone}))
	if !spec.VM.Egress.Restricted() || slices.Equal(spec.VM.Egress, stored.InFile) {
		return list, nil
	}
	added, g := egress.Added(list, spec.VM.Egress), gate{dir: p.Dir, ask: o.Ask, earlier: p.granted}
	var requests []string
	for _, entry := range added {
		if !strings.HasPrefix(entry, "@") {
			requests = append(requests, allowRequest(entry))
		}
	}
	err = g.Allow(requests...)
	p.granted = append(p.granted, g.granted...)
	return append(list, added...), err
}

// mirrorHosts returns the allow-list entries for the URLs in the user's mirror settings.
func mirrorHosts(mirrors map[string]string) (hosts []string) {
	for _, value := range mirrors {
		for _, word := range strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune(",| ", r) }) {
			if u, err := url.Parse(word); err == nil && strings.HasPrefix(u.Scheme, "http") && egress.CheckEntry(ccloudvm.Egress{u.Host}, 0) == nil {
				hosts = append(hosts, strings.Replace(u.Host, "10.0.2.2", "localhost", 1))
			}
		}
	}
	return distinct(hosts)
}

// refreshCopy gives an agent's next run the checkout as it is now, if that loses no work.
func (p *Project) refreshCopy(ctx context.Context, name string, o Options) error {
	refreshed, behind, err := p.m.RefreshCopy(ctx, name)
	r, unreadable := p.m.Record(name)
	switch {
	case err != nil || unreadable != nil:
		return cmp.Or(err, unreadable)
	case refreshed:
		o.Say("%s has the checkout as it is now.", name)
	case behind || r.Copy.ResultIsEdited(ctx):
		branch := cmp.Or(cmp.Or(r.Copy.Collected, &gitcopy.Collected{}).Branch, AgentBranch(name))
		o.Say("warning: %s continues from its own files, because the branch %s has work that you have not merged. To start from your checkout, merge or delete that branch first.", name, branch)
	}
	return nil
}

// AgentBranch returns the name of the host's branch for the work in an agent's VM.
func AgentBranch(vm string) string { return "agent-" + vm }
