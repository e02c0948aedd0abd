package project

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// chooseEgress stores the project's allow-list, and sets it in each machine's workload. Without
// --egress, the previous list stays until the file's list changes, and needs consent to grow.
func (p *Project) chooseEgress(ctx context.Context, machines []machine, o Options) error {
	previous, err := p.previousSandbox()
	if err != nil {
		return err
	}
	if previous.Dir == "" && len(o.Request.Overrides.Egress) == 0 {
		previous = p.inheritSandbox(o)
	}
	next := instance.Sandbox{Dir: p.Dir, DirID: p.id, List: o.Request.Overrides.Egress, InFile: machines[0].link.Applied.VM.Egress}
	if len(next.List) == 0 {
		if next.List = next.InFile; slices.Equal(next.InFile, previous.InFile) {
			next.List = previous.List
		}
		if err := p.askEgress(machines, previous.List, next, o); err != nil {
			return err
		}
	}
	list, err := egress.Extend(next.List, o.Request.Overrides.Allow)
	if err := cmp.Or(err, p.m.CheckSecrets(list, o.Request.Overrides.Secrets)); err != nil {
		return err
	}
	for _, m := range machines {
		m.Workload.Spec.VM.Egress = list
	}
	// The flags of `run --rm` are not stored. The project file's allow-list is, so that the guest
	// cannot widen it for a later VM by editing the file.
	lasts := o.Request.Throwaway == nil
	if next.Copy = previous.Copy; lasts {
		next.List, next.Copy = list, p.copied != ""
	} else if len(o.Request.Overrides.Egress) > 0 {
		if next.List = next.InFile; previous.Dir != "" {
			return nil
		}
	}
	if asJSON(next) == asJSON(previous) || previous.Dir == "" && len(next.List) == 0 && !next.Copy {
		return nil
	}
	if err := p.m.SaveSandbox(next); err != nil || !lasts || slices.Equal(next.List, previous.List) {
		return err
	}
	return p.applyEgress(ctx, next.List, o)
}

// applyEgress gives existing sandboxes a changed list first, because the rest of up may fail.
func (p *Project) applyEgress(ctx context.Context, list ccloudvm.Egress, o Options) error {
	for _, r := range p.vms {
		if !list.Restricted() || !r.Spec.VM.Egress.Restricted() {
			o.Say("%s gets the egress setting %q when `ccloudvm up` next boots it.", r.Name, list)
			continue
		}
		if err := p.m.Amend(ctx, r.Name, func(r *state.Record) { r.Spec.VM.Egress = list }); err != nil {
			return err
		}
		o.Say("The egress allow-list of %s is now %s.", r.Name, list)
	}
	return nil
}

// Secrets returns those of the project's VMs.
func (p *Project) Secrets() (all []egress.Secret) {
	for _, r := range p.vms {
		all = append(all, r.Secrets...)
	}
	return all
}

// bindSecrets gives an existing VM secrets. A suspended one keeps its guest's variables until it
// runs.
func (p *Project) bindSecrets(ctx context.Context, name string, secrets []egress.Secret) error {
	if i, err := p.m.Get(ctx, name); err == nil && i.State == ccloudvm.StateSuspended {
		return p.m.Amend(ctx, name, func(r *state.Record) { r.Bind(secrets) })
	}
	_, err := p.m.Edit(ctx, name, state.Overrides{Secrets: secrets}, instance.Removal{})
	return err
}

// askEgress gets consent for whatever next allows beyond the previous list or any VM's own.
func (p *Project) askEgress(machines []machine, previous ccloudvm.Egress, next instance.Sandbox, o Options) error {
	added := egress.Added(previous, next.List)
	for _, m := range machines {
		if !slices.Equal(m.link.Applied.VM.Egress, next.InFile) {
			return refuse(ccloudvm.ErrInvalid, "%s: vm.egress: the machines share a directory and a network, so they need the same allow-list; set it once, at the top of the file", File)
		}
		if r := p.vm(m.Name); r != nil {
			added = append(added, egress.Added(r.Spec.VM.Egress, next.List)...)
		}
	}
	var requests []string
	for _, entry := range distinct(added) {
		if entry == ccloudvm.EgressAny {
			requests = append(requests, "remove the egress allow-list")
		} else {
			requests = append(requests, allowRequest(entry))
		}
	}
	if len(requests) == 0 {
		return nil
	}
	return o.Ask(requests)
}

func allowRequest(entry string) string { return fmt.Sprintf("add %q to the egress allow-list", entry) }

// previousSandbox returns the project's stored allow-list. If it has none, it returns that of the
// nearest enclosing project, whose guest could have written the project file.
func (p *Project) previousSandbox() (nearest instance.Sandbox, err error) {
	all, err := p.m.Sandboxes()
	for _, s := range all {
		if s.DirID == p.id {
			return s, nil
		}
		if s.List.Restricted() && inside(s.Dir, p.Dir) && len(s.Dir) > len(nearest.Dir) {
			nearest = s
		}
	}
	return nearest, err
}

// inheritSandbox returns the allow-list for a new linked worktree: that of the same project in the
// main checkout, or else in another worktree.
func (p *Project) inheritSandbox(o Options) (found instance.Sandbox) {
	own := findWorkTree(p.Dir)
	if own.own == "" {
		return found
	}
	below, _ := filepath.Rel(own.top, p.Dir)
	all, _ := p.m.Sandboxes() // previousSandbox has reported any error
	for _, s := range all {
		// The main checkout is known by its path, because its guest can alter the repository.
		if s.Dir == filepath.Join(filepath.Dir(own.common), below) {
			found = s
			break
		}
		if w := findWorkTree(s.Dir); s.List.Restricted() && w.common == own.common && s.Dir == filepath.Join(w.top, below) {
			found = s
		}
	}
	switch {
	case !found.List.Restricted():
	case len(p.vms) == 0:
		o.Say("This worktree inherits the egress allow-list of %s.", found.Dir)
		return found
	default:
		o.Say("warning: unlike %s, this worktree has no egress allow-list: choose with `ccloudvm up --egress %s` or `--egress any`.", found.Dir, guest.Quote(found.List.String()))
	}
	return instance.Sandbox{}
}
