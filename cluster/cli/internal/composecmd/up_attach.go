package composecmd

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/logview"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// attachOptions select and format the logs that up prints while it watches or waits for an exit.
type attachOptions struct {
	only, except []string
	dependencies bool
	format       lineFormat
}

func (o *attachOptions) flags() []cli.Flag {
	return []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "attach", Hidden: true}, &o.only),
		terminal.Repeated(&cli.StringFlag{Name: "no-attach", Hidden: true}, &o.except),
		&cli.BoolFlag{Name: "attach-dependencies", Destination: &o.dependencies, Hidden: true},
		&cli.BoolFlag{Name: "timestamps", Destination: &o.format.timestamps, Hidden: true},
		&cli.BoolFlag{Name: "no-log-prefix", Destination: &o.format.noPrefix, Hidden: true},
	}
}

// check refuses the flags that ask for logs, unless this up prints them.
func (o *attachOptions) check(printsLogs bool) error {
	switch {
	case o.dependencies && len(o.only) > 0:
		return terminal.Usage("use either --attach or --attach-dependencies")
	case !printsLogs && (o.dependencies || len(o.only) > 0):
		return terminal.Usage("--attach and --attach-dependencies need --watch or a flag that waits for a container's exit; " +
			"otherwise, use `ciao compose logs -f` after up")
	}
	return nil
}

// logs returns the arguments of logview.Merge. named are the services on the command line.
func (o *attachOptions) logs(p *project.Project, files *compose.Project, named []string) ([]logmerge.Source, logmerge.Options) {
	switch {
	case len(o.only) > 0:
		named = o.only
	case len(named) == 0 || o.dependencies:
		named = serviceNames(files)
	}
	named = lists.Filter(named, func(name string) bool { return !slices.Contains(o.except, name) })
	output, since := p.Output(files, named)
	logs := logmerge.Options{Logs: client.Logs{Follow: true, Tail: -1, Since: since, Timestamps: o.format.timestamps}, Format: o.format.line}
	if len(named) == 0 {
		return nil, logs
	}
	return []logmerge.Source{output}, logs
}

// upAttached prints the services' logs during up, and exits with a container's code.
func upAttached(ctx context.Context, p *project.Project, files *compose.Project, o upOptions, streams terminal.Streams) error {
	output, logs := o.attach.logs(p, files, o.Services)
	end, printed := make(chan struct{}), make(chan error, 1)
	var warnings bytes.Buffer // up writes to streams.Err meanwhile
	logs.End = end
	go func() {
		printed <- logview.Merge(ctx, p.Client, output, logs, terminal.Streams{Out: streams.Out, Err: &warnings})
	}()
	outcome, err := source.Up(ctx, p, files, o.UpOptions)
	close(end)
	if failure := <-printed; failure != nil && ctx.Err() == nil {
		display.Tell(&warnings, "warning: %v", failure)
	}
	fmt.Fprint(streams.Err, &warnings)
	if err == nil && outcome.ExitCode != 0 {
		return terminal.Silent(exit.Status(outcome.ExitCode))
	}
	return err
}
