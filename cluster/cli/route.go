package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var routes = declare(nouns.Routes, noun{example: "api.example.org/v1", listUsage: "List the hosts and paths of services"})

var domains = declare(nouns.Domains, noun{example: "example.org", forOwners: true, listUsage: "List the domains that routes can use"})

func (s *session) createDomain() *cli.Command {
	var wildcard bool
	return s.output.For(&cli.Command{
		Name: "domain", Aliases: []string{"domains"}, ArgsUsage: "NAME", Usage: "Claim a DNS name for routes (owner), or grant it (operator)",
		UsageText:   "  ciao create domain example.org\n  ciao --admin create domain example.org --tenant blue",
		Description: "A domain covers all names below it. A claim is pending until the cluster finds the TXT record\nthat this command prints; repeat the command to have it looked up at once.",
		Flags:       []cli.Flag{&cli.BoolFlag{Name: "wildcard", Destination: &wildcard, Usage: "order one certificate for its names, by DNS-01 (operator)"}},
		Action: s.owner(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			created, err := c.CreateDomain(ctx, api.CreateDomain{Name: args[0], Wildcard: wildcard})
			if err != nil {
				return err
			}
			return terminal.Show(streams.Out, s.output, created, detailsOf(nouns.Domains))
		}),
	})
}

func (s *session) deleteDomain() *cli.Command {
	var force bool
	command := domains.withNames(s, "delete", "Delete domains, which ends their routes (owner)", s.owner(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		doomed, err := found(ctx, c, domains, args, nouns.Domains.Get)
		if err != nil {
			return err
		}
		for _, d := range doomed {
			if d.Routes == 0 || force {
				continue
			}
			question, yes := fmt.Sprintf("routes depend on domain %s (%d in all)", d.Name, d.Routes), false
			if terminal.Attended(streams) {
				yes, _ = display.Confirm(ctx, streams, "Some "+question+". Delete it?") // an interruption is a no
			}
			if !yes {
				return fmt.Errorf("nothing was done: %w: %s; use --force to end them", cluster.ErrConflict, question)
			}
		}
		for _, d := range doomed {
			err = also(err, c.DeleteDomain(ctx, d.ID))
		}
		return err
	}))
	command.Flags = []cli.Flag{&cli.BoolFlag{Name: "force", Aliases: []string{"f"}, Destination: &force, Usage: "do not ask, even if routes depend on it"}}
	return command
}

func (s *session) explainRoute() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "route", ArgsUsage: "URL", Usage: "Explain what the ingress does with the requests for a URL",
		UsageText: "  ciao explain route https://api.example.org/v1/users", BashComplete: s.complete(routes),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			e, err := c.ExplainRoute(ctx, args[0])
			switch {
			case err != nil:
				return err
			case !s.wantsText():
				return terminal.Show(streams.Out, s.output, e, nil)
			}
			return terminal.List(streams.Out, s.output, e.Steps, nouns.RouteSteps())
		}),
	})
}

// routeFlags returns the flags that add routes to a service.
func routeFlags(edit *nouns.RouteEdit) []cli.Flag {
	return []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "host", Usage: "serve it at `HOST[/PATH]` over HTTPS; may be repeated"}, &edit.Add),
		&cli.IntFlag{Name: "port", Destination: &edit.Port, Usage: "`PORT` of the instances for --host; the default is the workload's"},
	}
}

// editRoutes changes the routes of a service, unless somebody else changes the service meanwhile.
func editRoutes(ctx context.Context, c *client.Client, ref string, edit nouns.RouteEdit, log io.Writer) (api.Service, error) {
	service, tag, err := c.ServiceWithTag(ctx, ref)
	if err == nil {
		service.Routes, err = edit.Apply(service.Routes)
	}
	if err != nil {
		return service, err
	}
	exposure := deploy.ExposureOfRoutes(ctx, c, service, service.Routes)
	if service, err = c.IfUnchanged(tag).SetRoutes(ctx, ref, service.Routes); err == nil {
		printExposure(log, exposure)
	}
	return service, err
}

func printExposure(log io.Writer, e deploy.Exposure) {
	for _, text := range e.Notes {
		display.Note(log, text)
	}
	display.Warn(log, e.Warnings...)
}
