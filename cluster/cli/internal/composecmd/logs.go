package composecmd

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/logview"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) logs() *cli.Command {
	var logs logview.Request
	flags := append(logview.Flags(&logs), terminal.IgnoredFlags("no-color")...)
	const usage = "Print the logs of services, merged in order of time"
	command := m.onServices("logs", usage, flags, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		if logs.Previous {
			return logview.PrintListed(ctx, p.Client, lists.Map(selected, func(s api.Service) string { return "service/" + s.Name }), logs, streams,
				func(context.Context, *client.Client, string) error { return nil }) // the services exist
		}
		var sources []logmerge.Source
		for _, s := range selected {
			sources = append(sources, logmerge.Service(s.ID))
		}
		return logview.Merge(ctx, p.Client, sources, logs.Options, streams)
	})
	ofServices, ofProject := command.Action, m.inProject(func(ctx context.Context, p *project.Project, _ []string, streams terminal.Streams) error {
		return logview.PrintListed(ctx, p.Client, []string{"project/" + p.Name}, logs, streams, func(ctx context.Context, c *client.Client, _ string) error {
			_, err := nouns.Projects.Get(c, ctx, p.Name)
			return err
		})
	})
	command.Action = func(run *cli.Context) error {
		if logs.Previous && !run.Args().Present() { // the project may be down, or get more services
			return logview.End(logs.Logs, ofProject(run))
		}
		return logview.End(logs.Logs, ofServices(run))
	}
	return command
}
