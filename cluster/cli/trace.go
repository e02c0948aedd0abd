package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) trace() *cli.Command {
	return &cli.Command{
		Name: "trace", Usage: "Trace commands through the cluster", UsageText: "  ciao trace instance web-1",
		Subcommands: []*cli.Command{s.output.For(&cli.Command{
			Name: "instance", ArgsUsage: "INSTANCE", Usage: "Show the path and timing of the latest commands to an instance",
			UsageText: "  ciao trace instance web-1",
			Description: `The time after a daemon is how long it held the command. The time between two daemons is the
transit time, by the clocks of both machines. The controller keeps the latest 4096 commands until
it restarts. Operators can trace a deleted instance by its id.`,
			BashComplete: s.complete(instances),
			Action: listed(s, user, traceColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) ([]api.Trace, error) {
				items, err := c.Traces(ctx, args[0])
				return items, instances.hint(ctx, c, args[0], err)
			}),
		})},
	}
}

var traceColumns = terminal.Columns("time, command, generation, total, way", map[string]func(api.Trace) string{
	"time": func(t api.Trace) string { return terminal.Text(t.Hops[0].Received) },
	"total": func(t api.Trace) string {
		return nouns.Microseconds(t.Hops[len(t.Hops)-1].Received.Sub(t.Hops[0].Received))
	},
	"way": nouns.TracePath,
})
