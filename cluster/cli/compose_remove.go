package cli

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) kill() *cli.Command {
	var signal string
	flags := append(ignoredFlags("remove-orphans"),
		&cli.StringFlag{Name: "signal", Aliases: []string{"s"}, Value: "SIGKILL", Destination: &signal, Usage: "the `SIGNAL`, by name or number"})
	const usage = "Kill services, or send them a signal"
	return m.onAny("kill", usage, flags, false, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		if cluster.Signal(signal).Number() == 0 {
			return terminal.Usage("--signal %q is not a signal; write a name such as HUP, or a number", signal)
		}
		found, err := p.Kill(ctx, selected, cluster.Signal(signal))
		if !found && err == nil {
			tell(streams.Err, "No container to kill")
		}
		return err
	})
}

func (m *composer) rm() *cli.Command {
	var force, stop, volumes bool
	flags := append(ignoredFlags("all a"), m.purgeFlag(),
		&cli.BoolFlag{Name: "force", Aliases: []string{"f"}, Destination: &force, Usage: "do not ask for confirmation"},
		&cli.BoolFlag{Name: "stop", Aliases: []string{"s"}, Destination: &stop, Usage: "stop the services first"},
		&cli.BoolFlag{Name: "volumes", Aliases: []string{"v"}, Destination: &volumes, Usage: "also delete their anonymous volumes and VOLUME data"})
	const usage = "Delete stopped services"
	return m.onAny("rm", usage, flags, false, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) (err error) {
		if stop {
			if err := p.Stop(ctx, selected, nil); err != nil {
				return err
			}
			if p, err = p.Refresh(ctx); err != nil {
				return err
			}
		}
		doomed := p.Removable(selected, volumes)
		if len(doomed) == 0 {
			tell(streams.Err, "No stopped containers")
			return nil
		}
		var names []string
		for _, s := range doomed {
			names = append(names, namesOf(p.Instances[s.Name], nouns.Instances.Name)...)
		}
		question := "Going to remove " + strings.Join(names, ", ")
		if force {
			fmt.Fprintln(streams.Out, question)
		} else if yes, err := confirm(ctx, streams, question); !yes {
			return err
		}
		return p.Remove(ctx, doomed, volumes)
	})
}

// confirm asks a question whose default answer is no.
func confirm(ctx context.Context, streams terminal.Streams, question string) (bool, error) {
	fmt.Fprintf(streams.Out, "%s [y/N] ", question)
	return interruptible(ctx, func() (bool, error) {
		lines := bufio.NewScanner(streams.In)
		if !lines.Scan() {
			fmt.Fprintln(streams.Out)
			notes(streams.Err)("no answer, so nothing is removed; -f removes without asking")
		}
		return slices.Contains([]string{"y", "yes", "true"}, strings.ToLower(strings.TrimSpace(lines.Text()))), nil
	})
}
