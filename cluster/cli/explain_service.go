package cli

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) explainService() *cli.Command {
	return s.output.For(&cli.Command{
		Name:         "service",
		ArgsUsage:    "SERVICE",
		Usage:        "Explain why instances of a service are not ready",
		UsageText:    "  ciao explain service web",
		Description:  fmt.Sprintf("Explains up to %d instances, each with its last log line if you may read logs.\nIt also explains the services that this one waits for.", nouns.MaxExplainedInstances),
		BashComplete: s.complete(services),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			e, err := nouns.ExplainService(ctx, c, args[0])
			switch {
			case err != nil:
				return services.hint(ctx, c, args[0], err)
			case !s.wantsText():
				return terminal.Show(streams.Out, s.output, e, nil)
			}
			return s.writeLines(ctx, streams.Out, e.Lines(ctx, c))
		}),
	})
}
