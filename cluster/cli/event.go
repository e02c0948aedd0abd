package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/listwatch"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var eventColumns = terminal.Columns[api.Event]("time, severity, reason, message", nil)

// severities are in ascending order.
var severities = []string{string(cluster.Info), string(cluster.Warning), string(cluster.Error)}

// eventSelection is what the flags of `list events` select.
type eventSelection struct {
	client.EventFilter
	severity string
	limit    int
}

func (s *session) listEvents() *cli.Command {
	var wanted eventSelection
	var follow, watch bool
	return s.output.For(&cli.Command{
		Name: "events", Aliases: []string{"event"}, ArgsUsage: "[TENANT]", Usage: "List events, oldest first",
		UsageText:    "  ciao list events --instance web-1 --follow\n  ciao list events --severity warning --limit 20",
		BashComplete: s.complete(tenants),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Destination: &follow, Usage: "keep printing new events until Ctrl-C"},
			listwatch.Flag(&watch),
			&cli.StringFlag{Name: "instance", Destination: &wanted.Instance, Usage: "only events of this `INSTANCE` (name or id)"},
			&cli.StringFlag{Name: "service", Destination: &wanted.Service, Usage: "only events of this `SERVICE` and its instances (name or id)"},
			&cli.StringFlag{Name: "node", Destination: &wanted.Node, Usage: "only events of this `NODE` (name or id)"},
			&cli.StringFlag{Name: "severity", Destination: &wanted.severity, Usage: "only events of at least this `LEVEL`: info, warning or error"},
			&cli.IntFlag{Name: "limit", Destination: &wanted.limit, Usage: "list only the newest `NUMBER` of events; 0 lists all"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (err error) {
			if len(args) == 1 {
				tenant, err := c.Tenant(ctx, args[0])
				if err != nil {
					return tenants.hint(ctx, c, args[0], err)
				}
				c = c.ForTenant(tenant.ID)
			}
			if wanted.severity != "" && !slices.Contains(severities, wanted.severity) {
				return terminal.Usage("%q is not a severity; use info, warning or error", wanted.severity)
			}
			if wanted.limit < 0 {
				return terminal.Usage("--limit must not be negative")
			}
			if wanted.Node, err = nodeID(ctx, c, wanted.Node); err != nil {
				return err
			}
			if follow || watch {
				return s.followEvents(ctx, c, wanted, streams)
			}
			items, err := wanted.list(ctx, c)
			if err != nil {
				return err
			}
			return terminal.List(streams.Out, s.output, items, eventColumns)
		}),
	})
}

// list returns the selected events, oldest first.
func (w eventSelection) list(ctx context.Context, c *client.Client) ([]api.Event, error) {
	if w.severity == "" && w.limit == 0 {
		return c.Events(ctx, w.EventFilter)
	}
	if err := c.CheckSearch(ctx); err != nil {
		return nil, err
	}
	page, err := c.LatestEvents(ctx, w.EventFilter, w.severity, "", w.limit)
	slices.Reverse(page.Items)
	return page.Items, err
}

func (s *session) followEvents(ctx context.Context, c *client.Client, wanted eventSelection, streams terminal.Streams) error {
	var first string // ids are in order of time
	if wanted.limit > 0 {
		latest, err := wanted.list(ctx, c)
		if err != nil {
			return err
		}
		if len(latest) > 0 {
			first = latest[0].ID
		}
	}
	stream := terminal.NewStream(streams.Out, s.output, eventColumns)
	for event, err := range c.FollowEvents(ctx, wanted.EventFilter) {
		if err != nil {
			return instances.hint(ctx, c, wanted.Instance, err)
		}
		if event.ID < first || slices.Index(severities, string(event.Severity)) < slices.Index(severities, wanted.severity) {
			continue
		}
		if err := stream.Write(event); err != nil {
			return err
		}
	}
	return terminal.Silent(context.Canceled) // it ends by Ctrl-C
}

func (s *session) deleteEvents() *cli.Command {
	return &cli.Command{
		Name: "events", Usage: "Delete all events, or with --tenant that tenant's (operator)",
		UsageText: "  ciao delete events\n  ciao delete events --tenant blue",
		Action: s.operator(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) (err error) {
			var n int
			// Only the flag counts, not the default tenant of the environment or the context.
			if tenant := s.config.Tenant; tenant != "" {
				n, err = c.ClearTenantEvents(ctx, tenant)
			} else {
				n, err = c.ClearEvents(ctx)
			}
			if err == nil {
				fmt.Fprintf(streams.Err, "%s deleted\n", display.Plural(n, "event"))
			}
			return err
		}),
	}
}
