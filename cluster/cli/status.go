package cli

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Exit codes of `ciao status`. They differ from those of a failure to ask.
const (
	exitWarnings exit.Status = 10
	exitErrors   exit.Status = 11
)

func (s *session) status() *cli.Command {
	var limit int
	return s.output.For(&cli.Command{
		Name:      "status",
		Usage:     "List what needs attention, with its cause and the next step",
		UsageText: "  ciao status\n  ciao status --admin -o json",
		Description: `The exit code is 0 if all is well, 10 if there are only warnings, and 11 if there is an error.
With --admin, it covers the controllers, the nodes and all tenants.`,
		Flags: []cli.Flag{&cli.IntFlag{Name: "limit", Value: 100, Destination: &limit, Usage: "list at most this `NUMBER` of entries, up to 1000"}},
		Action: s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			if limit < 1 || limit > 1000 {
				return terminal.Usage("--limit must be from 1 to 1000")
			}
			status, err := c.Status(ctx, limit)
			if err == nil {
				err = s.writeStatus(ctx, c, streams, status)
			}
			switch {
			case err != nil:
				return err
			case status.Errors > 0:
				return terminal.Silent(exitErrors)
			case status.Warnings > 0:
				return terminal.Silent(exitWarnings)
			}
			return nil
		}),
	})
}

func (s *session) writeStatus(ctx context.Context, c *client.Client, streams terminal.Streams, status api.Status) error {
	switch {
	case !s.wantsText():
		return terminal.Show(streams.Out, s.output, status, nil)
	case len(status.Items) == 0:
		_, err := fmt.Fprintln(streams.Out, "Nothing needs attention.")
		return err
	}
	caller, err := c.Caller(ctx)
	if err == nil {
		err = terminal.List(streams.Out, s.output, status.Items, nouns.StatusColumns(s.commandLine(), caller.Operator && c.ActsFor() == ""))
	}
	if more := status.Errors + status.Warnings - len(status.Items); more > 0 {
		display.Tell(streams.Err, "and %d more; raise --limit", more)
	}
	return err
}
