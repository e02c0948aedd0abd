package cli

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var eventColumns = terminal.Columns[api.Event]("time, severity, reason, message", nil)

func (s *session) listEvents() *cli.Command {
	var filter client.EventFilter
	var follow bool
	return s.output.For(&cli.Command{
		Name: "events", Aliases: []string{"event"}, Usage: "List events, oldest first", UsageText: "  ciao list events --instance web-1 --follow",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Destination: &follow, Usage: "keep printing new events until Ctrl-C"},
			&cli.StringFlag{Name: "instance", Destination: &filter.Instance, Usage: "only those of this `INSTANCE`, a name or id"},
			&cli.StringFlag{Name: "node", Destination: &filter.Node, Usage: "only events of this `NODE` (name or id)"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			var err error
			if filter.Node, err = nodeID(ctx, c, filter.Node); err != nil {
				return err
			}
			if follow {
				return s.followEvents(ctx, c, filter, streams)
			}
			items, err := c.Events(ctx, filter)
			if err != nil {
				return err
			}
			return terminal.List(streams.Out, s.output, items, eventColumns)
		}),
	})
}

func (s *session) followEvents(ctx context.Context, c *client.Client, filter client.EventFilter, streams terminal.Streams) error {
	stream := terminal.NewStream(streams.Out, s.output, eventColumns)
	for event, err := range c.FollowEvents(ctx, filter) {
		if err != nil {
			return instances.hint(ctx, c, filter.Instance, err)
		}
		if err := stream.Write(event); err != nil {
			return err
		}
	}
	return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
}

func (s *session) deleteEvents() *cli.Command {
	return &cli.Command{
		Name: "events", Usage: "Delete all events (operator)", UsageText: "  ciao delete events",
		Action: s.operator(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			n, err := c.ClearEvents(ctx)
			if err == nil {
				fmt.Fprintf(streams.Err, "%s deleted\n", plural(n, "event"))
			}
			return err
		}),
	}
}
