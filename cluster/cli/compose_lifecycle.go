package cli

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// onServices returns a command for the named services of a project that is up, or for all.
func (m *composer) onServices(verb, usage string, flags []cli.Flag, do func(context.Context, *project.Project, []api.Service, terminal.Streams) error) *cli.Command {
	return &cli.Command{
		Name: verb, ArgsUsage: "[SERVICE…]", Usage: usage, UsageText: "  ciao compose " + verb + " web", Flags: flags,
		BashComplete: m.completeServices,
		Action: m.inProfiles(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			selected, err := p.Select(args)
			switch {
			case err != nil:
				return err
			case len(p.Services) == 0:
				return p.NotUp()
			}
			if p.NoteSkipped(verb); len(selected) == 0 {
				return nil
			}
			return do(ctx, p, selected, streams)
		}),
	}
}

func (m *composer) stop() *cli.Command {
	return m.onServices("stop", "Stop services; they keep their files and ports", nil, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		return p.Stop(ctx, selected)
	})
}

func (m *composer) start() *cli.Command {
	var timeout time.Duration
	flags := append(ignoredFlags("wait"), waitTimeoutFlag(&timeout))
	return m.onServices("start", "Start stopped or failed services, and wait for them", flags, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		return p.Start(ctx, selected, timeout)
	})
}

func (m *composer) restart() *cli.Command {
	var timeout time.Duration
	var request api.RestartService
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "pull", Destination: &request.Pull, Usage: "pull the images again, and replace the instances"},
		forceFlag(&request.Force), waitTimeoutFlag(&timeout),
	}
	return m.onServices("restart", "Restart services, and wait for them", flags, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		return p.Restart(ctx, selected, request, timeout)
	})
}
