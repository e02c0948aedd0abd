package cli

import (
	"context"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) listRevisions() *cli.Command {
	return s.output.For(&cli.Command{
		Name:         "revisions",
		Aliases:      []string{"revision"},
		ArgsUsage:    "SERVICE",
		Usage:        "List the revisions that a service keeps",
		UsageText:    "  ciao list revisions web\n  ciao list revisions web -o json",
		Description:  "JSON has the workload of each. `ciao rollback service --to` returns to one.",
		BashComplete: s.complete(services),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			revisions, err := c.ServiceRevisions(ctx, args[0])
			if err != nil {
				return services.hint(ctx, c, args[0], err)
			}
			columns := terminal.Columns("revision, state, image, changes, age", map[string]func(api.ServiceRevision) string{
				"image":   func(r api.ServiceRevision) string { return r.Workload.Image },
				"changes": func(r api.ServiceRevision) string { return strings.Join(r.Changes, ", ") },
				"age":     func(r api.ServiceRevision) string { return nouns.Age(r.Created) },
			})
			return terminal.List(streams.Out, s.output, revisions, columns)
		}),
	})
}

func (s *session) rollback() *cli.Command {
	const usage = "Return services to an earlier revision"
	var force bool
	var to uint64
	flags := []cli.Flag{
		forceFlag(&force),
		&cli.Uint64Flag{Name: "to", Destination: &to, DefaultText: "the last good one", Usage: "`REVISION` from `ciao list revisions`"},
	}
	service := s.changeServices("rollback", usage, flags, func(ctx context.Context, c *client.Client, ref string, log io.Writer) (changed api.Service, err error) {
		exposure := deploy.ExposureOf(ctx, c, api.PlanRequest{Rollbacks: []api.PlannedRollback{{Service: ref, Revision: to, Force: force}}})
		if to == 0 {
			changed, err = c.RollBackService(ctx, ref, force)
		} else {
			changed, err = c.RollBackServiceTo(ctx, ref, to, force)
		}
		if err == nil {
			printExposure(log, exposure)
		}
		return changed, err
	})
	change := service.Action
	service.Action = func(run *cli.Context) error {
		switch {
		case run.IsSet("to") && to == 0:
			return terminal.Usage("--to is 0, and revisions begin with 1; `ciao list revisions SERVICE` shows them")
		case run.IsSet("to") && run.NArg() > 1:
			return terminal.Usage("each service numbers its own revisions; with --to, name one service")
		}
		return change(run)
	}
	instance, volume := s.rollbackData(instances, "db", (*client.Client).RollBackInstance), s.rollbackData(volumes, "data", (*client.Client).RollBackVolume)
	return &cli.Command{
		Name:        "rollback",
		Usage:       "Return services to an earlier revision, or data to a snapshot or backup",
		UsageText:   service.UsageText + "\n" + instance.UsageText,
		Subcommands: []*cli.Command{service, instance, volume},
	}
}
