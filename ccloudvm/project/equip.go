package project

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// equip gives a running guest its bind mounts, and the packages and tools that have changed since
// its creation. The servers, which may be using the directories, stop only after the installation.
func (p *Project) equip(ctx context.Context, vm *VM, packages []string, o Options) error {
	r, err := p.m.Record(vm.Name)
	if err != nil {
		return err
	}
	ctx, cancel := limited(ctx, "the installation")
	defer cancel()
	g, err := p.m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	began := time.Now()
	if err := install(ctx, g, r, packages, o); err != nil {
		for _, refusal := range p.m.Layout.EgressLog(r.Name).Since(began) {
			o.Say("warning: %s", refusal)
		}
		return instance.EndedBy(ctx, err, "packages")
	}
	if err := vm.stopServers(ctx, o); err != nil {
		return err
	}
	if err := g.SetBinds(ctx, r.User, r.Project.Binds); err != nil {
		return err
	}
	return p.m.Amend(ctx, r.Name, func(r *state.Record) { r.Project.Pending = false })
}

// RestoreGuestOnly mounts the guest_only directories again if one is no longer mounted, and reports
// whether it did. The guest's kernel detaches such a mount when the host removes the directory
// beneath it, as `git clean` does.
func RestoreGuestOnly(ctx context.Context, g *guestos.Guest, r *state.Record) (bool, error) {
	if len(GuestOnly(r)) == 0 || !r.Complete || r.Project.Pending || r.Orphaned() != "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if bound, err := g.Bound(ctx, guestOnlyBinds(r.Project.Binds)); bound || err != nil {
		return false, nil // the user's command reports a lost connection
	}
	return true, g.SetBinds(ctx, r.User, r.Project.Binds)
}

func install(ctx context.Context, g *guestos.Guest, r *state.Record, packages []string, o Options) error {
	if len(packages) > 0 {
		o.Say("%s: installing what is missing of %s", r.Name, strings.Join(packages, ", "))
		if _, err := guestos.AsRoot(ctx, g, "packages.sh", nil, packages...); err != nil {
			return ccloudvm.GuestError(err, "cannot install the packages of %s in %s: %v", File, r.Name, err)
		}
	}
	if !r.Project.Retooled {
		return nil
	}
	o.Say("%s: installing what is missing of %s", r.Name, strings.Join(append([]string{"mise"}, r.Spec.Tools.List()...), ", "))
	return guestos.InstallTools(ctx, g, r.Spec.Tools)
}

func guestOnlyBinds(binds []state.Bind) []state.Bind {
	return slices.DeleteFunc(slices.Clone(binds), func(b state.Bind) bool { return !inside(guestOnlyDir, b.From) })
}
