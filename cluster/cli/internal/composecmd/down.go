package composecmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) down() *cli.Command {
	var o project.DownOptions
	var images string
	return &cli.Command{
		Name: "down", ArgsUsage: "[SERVICE…]", Usage: "Delete the project's services, and keep its data",
		UsageText: "  ciao compose down\n  ciao compose -p shop down -v",
		Description: `It also deletes the workloads and old uploads that up has created. A service with data in a VOLUME
of its image is only stopped, unless you pass -v. Even -v keeps mounted folders, and the volumes
that are no longer in the files.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "volumes", Aliases: []string{"v"}, Destination: &o.Volumes,
				Usage: "also delete the declared volumes, with their data, and secrets"},
			&cli.BoolFlag{Name: "folder-volumes", Destination: &o.FolderVolumes, Usage: "also delete what services wrote to mounted folders"},
			&cli.BoolFlag{Name: "remove-orphans", Destination: &o.Orphans, Usage: "with -v, discard VOLUME data of services not in the files"},
			m.Purge(),
			graceFlag(&o.Grace),
			&cli.StringFlag{Name: "rmi", Destination: &images, Usage: "also delete the project's uploads; `WHICH` is local or all"},
		},
		BashComplete: m.completeServices,
		Action: func(run *cli.Context) error {
			if !slices.Contains([]string{"", "local", "all"}, images) {
				return terminal.Usage("--rmi %q: write local or all", images)
			}
			return m.inProfiles(func(ctx context.Context, p *project.Project, args []string, _ terminal.Streams) error {
				selected, err := p.Select(args)
				if err != nil {
					return err
				}
				o.Files, o.Incidental, o.Partial, o.Uploads = m.outline(run), m.onlyName(), len(args) > 0, images != ""
				if _, err := terminal.Interruptible(ctx, func() (any, error) { return nil, supply.CompleteOutline(ctx, p.Client, o.Files) }); err != nil {
					return err
				}
				if err = source.Down(ctx, p.PlanDown(selected, o)); errors.Is(err, context.Canceled) {
					return exit.Reword(err, "interrupted; the same command continues from here")
				}
				return err
			})(run)
		},
	}
}

// graceFlag is Docker's --timeout.
func graceFlag(into **time.Duration) cli.Flag {
	var grace time.Duration
	flag := secondsFlag(&grace, "kill containers after this `TIME` instead of their stop_grace_period", "timeout", "t")
	parse := flag.Action
	flag.Action = func(run *cli.Context, text string) error {
		*into = &grace
		if err := parse(run, text); err != nil || grace <= time.Duration(cluster.MaxStopGrace) {
			return err
		}
		return terminal.Usage("--timeout must be at most %s", cluster.MaxStopGrace)
	}
	return flag
}
