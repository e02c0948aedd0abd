package composecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) kill() *cli.Command {
	var signal string
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "remove-orphans", Destination: &m.orphans, Usage: "include services that are no longer in the files"},
		&cli.StringFlag{Name: "signal", Aliases: []string{"s"}, Value: "SIGKILL", Destination: &signal, Usage: "the `SIGNAL`, by name or number"},
	}
	const usage = "Kill services, or send them a signal"
	return m.onAny("kill", usage, flags, false, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		if cluster.Signal(signal).Number() == 0 {
			return terminal.Usage("--signal %q is not a signal; write a name such as HUP, or a number", signal)
		}
		found, err := p.Kill(ctx, selected, cluster.Signal(signal))
		if !found && err == nil {
			display.Tell(streams.Err, "No container to kill")
		}
		return err
	})
}

func (m *composer) rm() *cli.Command {
	var force, stop, volumes bool
	flags := []cli.Flag{
		m.Purge(),
		&cli.BoolFlag{Name: "force", Aliases: []string{"f"}, Destination: &force, Usage: "do not ask for confirmation"},
		&cli.BoolFlag{Name: "stop", Aliases: []string{"s"}, Destination: &stop, Usage: "stop the services first"},
		&cli.BoolFlag{Name: "volumes", Aliases: []string{"v"}, Destination: &volumes, Usage: "also delete their anonymous volumes and VOLUME data"},
	}
	const usage = "Delete stopped services"
	return m.onAny("rm", usage, flags, false, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) (err error) {
		if err := p.CheckTwin(); err != nil && volumes {
			return err
		}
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
			display.Tell(streams.Err, "No stopped containers")
			return nil
		}
		var names []string
		for _, s := range doomed {
			names = append(names, lists.Map(p.Instances[s.Name], nouns.Instances.Name)...)
		}
		question := "Going to remove " + strings.Join(names, ", ")
		if force {
			fmt.Fprintln(streams.Out, question)
		} else if yes, err := display.Confirm(ctx, streams, question); !yes {
			return err
		}
		return p.Remove(ctx, doomed, volumes)
	})
}
