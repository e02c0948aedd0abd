package composecmd

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/logview"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) logs() *cli.Command {
	var logs logview.Request
	var format lineFormat
	var index int
	flags := append(logview.Flags(&logs),
		&cli.StringFlag{Name: "until", Usage: "only lines before this `TIME`", Action: func(_ *cli.Context, text string) (err error) {
			format.until, err = logview.ParseTime("until", text, time.Now())
			return err
		}},
		&cli.BoolFlag{Name: "no-log-prefix", Destination: &format.noPrefix, Usage: "do not begin each line with its instance's name"},
		&cli.IntFlag{Name: "index", Destination: &index, DefaultText: "all", Usage: "only the instance of one service with this `NUMBER`"})
	const usage = "Print the logs of services, merged in order of time"
	command := m.onServices("logs", usage, flags, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		if logs.Previous {
			return logview.PrintListed(ctx, p.Client, lists.Map(selected, func(s api.Service) string { return "service/" + s.Name }), logs, streams,
				func(context.Context, *client.Client, string) error { return nil }) // the services exist
		}
		if index != 0 {
			i, err := p.Member(nouns.LocalName(selected[0]), index)
			if err != nil {
				return err
			}
			return logview.Merge(ctx, p.Client, []logmerge.Source{logmerge.Instance(i.ID)}, logs.Options, streams)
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
		switch {
		case index != 0 && (run.NArg() != 1 || logs.Previous):
			return terminal.Usage("--index needs exactly one service, and neither --previous nor --cursor-file")
		case run.IsSet("until") && (logs.Follow || logs.JSON || run.IsSet("cursor-file")):
			return terminal.Usage("--until cannot be combined with --follow, --cursor-file or -o json")
		}
		format.timestamps = logs.Timestamps
		logs.Format = format.line
		if logs.Previous && !run.Args().Present() { // the project may be down, or get more services
			return logview.End(logs.Logs, ofProject(run))
		}
		return logview.End(logs.Logs, ofServices(run))
	}
	return command
}

// lineFormat has the flags of Docker Compose that concern each line of a log.
type lineFormat struct {
	timestamps, noPrefix bool
	until                time.Time
}

// line is logmerge.Options.Format.
func (f lineFormat) line(instance string, line client.LogLine) string {
	if !f.until.IsZero() && line.Time.After(f.until) {
		return ""
	}
	text := line.Text + "\n"
	if f.timestamps {
		text = line.Time.Format(stream.Timestamp) + text
	}
	if f.noPrefix {
		return text
	}
	return instance + " | " + text
}
