package project

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
)

func (vm *VM) installDevContainerProgram(ctx context.Context, o Options) error {
	err := o.InGuest(ctx, vm.Name, func(ctx context.Context, g *guestos.Guest) error {
		return guestos.InstallDevContainerProgram(ctx, g, o.Stderr)
	})
	if err != nil {
		return ccloudvm.GuestError(nil, "cannot install %s in %s: %v", guestos.DevContainerProgram, vm.Name, err)
	}
	return nil
}

// InDevContainer returns the command that runs cmd, or a shell, in a VM's dev container.
func InDevContainer(cmd guest.Command) guest.Command {
	argv := []string{guestos.DevContainerProgram, "exec", cmp.Or(cmd.Dir, ".")}
	for _, name := range slices.Sorted(maps.Keys(cmd.Env)) {
		argv = append(argv, name+"="+cmd.Env[name])
	}
	cmd.Argv, cmd.Dir, cmd.Env, cmd.Login = slices.Concat(argv, []string{"--"}, cmd.Argv), "", nil, true
	return cmd
}
