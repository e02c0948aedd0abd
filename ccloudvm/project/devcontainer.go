package project

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/templates"
)

// devContainerProgram is the guest's name for templates/ccloudvm/devcontainer.py.
const devContainerProgram = "ccloudvm-devcontainer"

func (vm *VM) installDevContainerProgram(ctx context.Context, o Options) error {
	script, err := templates.Read("ccloudvm/devcontainer.py")
	if err != nil {
		return err
	}
	argv := []string{"sudo", "-n", "sh", "-ec", `cat > "$0"; chmod 755 "$0"`, "/usr/local/bin/" + devContainerProgram}
	err = o.InGuest(ctx, vm.Name, func(ctx context.Context, g *guestos.Guest) error {
		return g.Run(ctx, guest.Command{Argv: argv, Stdin: strings.NewReader(script), Stderr: o.Stderr})
	})
	if err != nil {
		return ccloudvm.GuestError(nil, "cannot install %s in %s: %v", devContainerProgram, vm.Name, err)
	}
	return nil
}

// InDevContainer returns the command that runs cmd, or a shell, in a VM's dev container.
func InDevContainer(cmd guest.Command) guest.Command {
	argv := []string{devContainerProgram, "exec", cmp.Or(cmd.Dir, ".")}
	for _, name := range slices.Sorted(maps.Keys(cmd.Env)) {
		argv = append(argv, name+"="+cmd.Env[name])
	}
	cmd.Argv, cmd.Dir, cmd.Env, cmd.Login = slices.Concat(argv, []string{"--"}, cmd.Argv), "", nil, true
	return cmd
}
