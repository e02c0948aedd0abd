package instance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// runCommands runs the workload's per_instance commands if they are due, as they are once in every
// new instance and every copy that boots, and then the others. Their standard output is shown to
// the user.
func (m *Manager) runCommands(ctx context.Context, r *state.Record, others []ccloudvm.Command, report Report) error {
	if !r.Due && len(others) == 0 {
		return nil
	}
	run, err := m.Layout.Run(r.Name)
	if err != nil {
		return err
	}
	limit := Limit(ctx, state.SetUpLimit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit,
		ccloudvm.TimeoutError("the per_instance, per_boot or per_fork commands of %s timed out after %v; allow more with --timeout", r.Workload, limit))
	defer cancel()
	g, err := m.reach(ctx, r, state.Stretch(run.Accelerator, state.SSHLimit), nil)
	if err != nil {
		return err
	}
	defer g.Close()
	each := func(commands []ccloudvm.Command) error {
		for _, command := range commands {
			if err := runCommand(ctx, g, r, command, report); err != nil {
				return err
			}
		}
		return nil
	}
	if r.Due {
		if err := each(r.Spec.PerInstance); err != nil {
			return err
		}
		r.Due = false
		if err := m.Layout.Save(r); err != nil {
			return err
		}
	}
	return each(others)
}

// commandVariables tell a command how the host reaches the instance. Of several forwards to one
// guest port, the last counts.
func commandVariables(r *state.Record) []string {
	variables := []string{"CCLOUDVM_NAME=" + r.Name, "CCLOUDVM_ADDRESS=" + r.Address.String()}
	if r.Project != nil {
		variables = append(variables, "CCLOUDVM_PROJECT="+r.Project.GuestDir)
	}
	for _, p := range r.Spec.VM.Ports {
		if p.Protocol == "" && p.HostIP != "" {
			variables = append(variables, fmt.Sprintf("CCLOUDVM_PORT_%d=%d", p.Guest, p.Host))
		}
	}
	return variables
}

func runCommand(ctx context.Context, g *guestos.Guest, r *state.Record, command ccloudvm.Command, report Report) error {
	task := cmp.Or(command.Task, strings.SplitN(command.Run, "\n", 2)[0])
	var said guest.Output
	var complained guest.Tail
	err := report.task(task, func() error {
		return g.Run(ctx, guest.Command{
			Argv:   slices.Concat([]string{"sudo", "-n", "env"}, commandVariables(r), []string{"sh", "-c", command.Run}),
			Stdout: &said, Stderr: &complained,
		})
	})
	if err != nil {
		lines := strings.Split(complained.String(), "\n")
		return ccloudvm.GuestError(err, "%s: %v: %s", task, err, strings.Join(lines[max(0, len(lines)-5):], "\n"))
	}
	for line := range strings.Lines(said.String()) {
		report.say(Message, "%s", strings.TrimRight(line, "\n"))
	}
	return nil
}
