package composecmd

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/composewatch"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/logview"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// watchOptions are the flags of watch, and --watch of up.
type watchOptions struct {
	enabled, noUp, quiet bool
	command              bool // run as `compose watch`, which builds first and prints no logs
}

func (m *composer) watch() *cli.Command {
	o := upOptions{watch: watchOptions{enabled: true, command: true}}
	return &cli.Command{
		Name: "watch", ArgsUsage: "[SERVICE…]", Usage: "Run up, and then send your edits to the services until Ctrl-C",
		UsageText: "  ciao compose watch web",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "no-up", Destination: &o.watch.noUp, Usage: "do not build or start the services first"},
			&cli.BoolFlag{Name: "quiet", Destination: &o.watch.quiet, Usage: "hide the output of rebuilds"},
		},
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			m.Output.Format = "table"
			return m.runUp(run, run.Args().Slice(), o)
		},
	}
}

// upAndWatch runs up, and then sends edits until ctx ends.
func (m *composer) upAndWatch(ctx context.Context, run *cli.Context, p *project.Project, files *compose.Project, o upOptions, streams terminal.Streams) error {
	if slices.Contains(m.flags.Files, "-") {
		return terminal.Usage("a watch reads the Compose files again, so they cannot come from standard input; pass a file to -f")
	}
	m.flags.NoDeps = true
	options := composewatch.Options{NoBuild: o.Supply.NoBuild, Timeout: o.Timeout, Output: streams.Out}
	options.Load = func(services []string) (*compose.Project, error) { return m.load(run, services) }
	if !o.watch.quiet {
		options.Progress = streams.Err
	}
	session, err := composewatch.Start(ctx, p, files, options)
	if err != nil {
		return err
	}
	defer session.Close()
	if o.watch.command {
		o.Supply.Build = slices.ContainsFunc(files.Watches, func(w compose.Watch) bool { return w.Build != nil })
	}
	output, logs := o.attach.logs(p, files, o.Services)
	switch {
	case !o.watch.noUp:
		o.Edits = edits.All
		err = m.upAndPrint(ctx, p, files, o.UpOptions, streams)
		if f, ok := errors.AsType[*project.Failure](err); ok && (f.Cause == api.CauseExit || f.Cause == api.CauseCrashLoop) { // an edit may be the fix
			display.Tell(streams.Err, "warning: %v", err)
			err = nil
		}
	case len(p.Services) == 0:
		err = p.NotUp()
	default:
		if err = p.CheckDirectory(); err == nil {
			err = p.CheckFolders(files)
		}
		if err == nil {
			err = session.CatchUp(ctx)
		}
	}
	if err != nil {
		return err
	}
	var printing sync.WaitGroup
	defer printing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !o.watch.command {
		printing.Go(func() {
			if err := logview.Merge(ctx, p.Client, output, logs, streams); err != nil && ctx.Err() == nil {
				display.Tell(streams.Err, "warning: the logs end here: %v", err)
			}
		})
	}
	return session.Run(ctx)
}
