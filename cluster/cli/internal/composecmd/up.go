package composecmd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// upOptions are the flags of up.
type upOptions struct {
	project.UpOptions
	scale  []string
	watch  watchOptions
	attach attachOptions
}

func (m *composer) up() *cli.Command {
	var o upOptions
	return &cli.Command{
		Name: "up", ArgsUsage: "[SERVICE…]", Usage: "Create or update the project's services, and wait for them",
		UsageText: "  ciao compose up --build --wait web   # --wait also fails if the port of a route does not answer",
		Flags: append(slices.Concat(m.verbosity.flags(), o.attach.flags()),
			&cli.BoolFlag{Name: "build", Destination: &o.Supply.Build, Usage: "build images even if they have been uploaded"},
			&cli.BoolFlag{Name: "no-build", Destination: &o.Supply.NoBuild, Usage: "never build an image"},
			&cli.BoolFlag{Name: "wait", Destination: &o.Strict, Hidden: true, Usage: "also fail if the port of a route does not answer"},
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Destination: &o.watch.enabled, Usage: "then print logs and send your edits, until Ctrl-C"},
			pullPolicyFlag(&o.Pull),
			&cli.BoolFlag{Name: "no-deps", Destination: &m.flags.NoDeps, Usage: "leave the dependencies of the named services alone"},
			&cli.BoolFlag{Name: "send-images", Destination: &o.Supply.SendImages, Usage: "pull images with your own Docker, and upload them"},
			&cli.BoolFlag{Name: "force-recreate", Destination: &o.Recreate, Usage: "recreate services even if they have not changed"},
			&cli.BoolFlag{Name: "always-recreate-deps", Destination: &o.RecreateDependencies, Hidden: true},
			&cli.BoolFlag{Name: "no-recreate", Destination: &o.NoRecreate, Usage: "only start and scale the services that exist"},
			&cli.BoolFlag{Name: "abort-on-container-exit", Destination: &o.Abort.OnExit, Usage: "print logs, and stop when a container exits"},
			&cli.BoolFlag{Name: "abort-on-container-failure", Destination: &o.Abort.OnFailure, Usage: "print logs, and stop when a container fails"},
			&cli.StringFlag{Name: "exit-code-from", Destination: &o.Abort.CodeFrom, Action: terminal.NotEmpty("exit-code-from"),
				Usage: "the same, and exit with the code of this `SERVICE`"},
			&cli.BoolFlag{Name: "renew-anon-volumes", Aliases: []string{"V"}, Destination: &o.Renew,
				Usage: "recreate services, and discard their anonymous volumes"},
			&cli.BoolFlag{Name: "remove-orphans", Destination: &o.RemoveOrphans, Usage: "delete services that are no longer in the files"},
			terminal.Repeated(&cli.StringFlag{Name: "scale", Usage: "`SERVICE=COUNT` of instances; may be repeated"}, &o.scale),
			&cli.BoolFlag{Name: "isolate", Destination: &o.Isolate, Usage: "enforce the internal networks of an existing project"},
			&cli.BoolFlag{Name: "dry-run", Destination: &o.DryRun, Usage: "run all checks and list what would change"},
			&cli.BoolFlag{Name: "force", Destination: &o.Force, Usage: "allow an update to discard, hide or detach data"},
			&cli.BoolFlag{Name: "take-over", Destination: &o.TakeOver, Usage: "take over resources of another project or directory"},
			waitTimeoutFlag(&o.Timeout), m.Output.FormatFlag()),
		Before:       func(*cli.Context) error { return m.Output.Check() },
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			if err := o.check(run.Bool("detach") || o.Strict); err != nil {
				return err
			}
			return m.runUp(run, run.Args().Slice(), o)
		},
	}
}

// scale is up for the counts of services alone.
func (m *composer) scale() *cli.Command {
	o := upOptions{UpOptions: project.UpOptions{NoRecreate: true}}
	return &cli.Command{
		Name: "scale", ArgsUsage: "SERVICE=COUNT…", Usage: "Set the number of instances of services, until the next up",
		UsageText: "  ciao compose scale web=3 worker=0",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "no-deps", Destination: &m.flags.NoDeps, Usage: "do not start the dependencies of the services"},
			&cli.BoolFlag{Name: "dry-run", Destination: &o.DryRun, Usage: "run all checks and list what would change"},
			waitTimeoutFlag(&o.Timeout), m.Output.FormatFlag(),
		},
		Before: func(*cli.Context) error { return m.Output.Check() },
		Action: func(run *cli.Context) error {
			o.scale = run.Args().Slice()
			return m.runUp(run, lists.Map(o.scale, func(text string) string { return strings.Split(text, "=")[0] }), o)
		},
	}
}

// check refuses flags that contradict each other, and sets those that others imply.
func (o *upOptions) check(detached bool) error {
	o.Abort.OnExit = o.Abort.OnExit || o.Abort.CodeFrom != "" && !o.Abort.OnFailure
	switch {
	case o.Supply.Build && o.Supply.NoBuild:
		return terminal.Usage("use either --build or --no-build")
	case o.NoRecreate && (o.Recreate || o.RecreateDependencies || o.Renew):
		return terminal.Usage("--no-recreate cannot be combined with --force-recreate, --always-recreate-deps or -V")
	case o.Abort.OnExit && o.Abort.OnFailure:
		return terminal.Usage("use either --abort-on-container-exit or --abort-on-container-failure")
	case o.watch.enabled && (detached || o.DryRun || o.Abort.Enabled()):
		return terminal.Usage("--watch cannot be combined with --detach, --wait, --dry-run or a flag that waits for a container's exit")
	case o.Abort.Enabled() && detached:
		return terminal.Usage("--detach and --wait cannot be combined with a flag that waits for a container's exit")
	}
	return o.attach.check(o.watch.enabled || o.Abort.Enabled())
}

func waitTimeoutFlag(into *time.Duration) cli.Flag {
	return secondsFlag(into, "longest `TIME` to wait, such as 90 or 5m", "wait-timeout")
}

// secondsFlag accepts a number of seconds, as Docker does, or a duration.
func secondsFlag(into *time.Duration, usage, name string, aliases ...string) *cli.StringFlag {
	return &cli.StringFlag{Name: name, Aliases: aliases, Usage: usage, Action: func(_ *cli.Context, text string) (err error) {
		if *into, err = time.ParseDuration(text); err != nil {
			*into, err = time.ParseDuration(text + "s")
		}
		if err != nil || *into < 0 {
			return terminal.Usage("--%s %q: write seconds, or a time such as 5m", name, text)
		}
		return nil
	}}
}

// runUp translates the files before it connects, so that their errors need no cluster.
func (m *composer) runUp(run *cli.Context, chosen []string, o upOptions) error {
	files, err := m.load(run, chosen)
	if err != nil {
		return err
	}
	if err := setCounts(files.Files, o.scale); err != nil {
		return err
	}
	if from := o.Abort.CodeFrom; from != "" && !slices.Contains(serviceNames(files), from) {
		return terminal.Usage("--exit-code-from %q: this command starts no such service", from)
	}
	for _, name := range o.attach.only {
		if !slices.Contains(serviceNames(files), name) {
			return terminal.Usage("--attach %q: this command starts no such service", name)
		}
	}
	return m.Connected(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
		p, err := m.find(ctx, c, files.Identity, streams.Err)
		if err != nil {
			return err
		}
		o.Services, o.Supply.Progress, o.Supply.Meter = chosen, streams.Err, display.NewProgress(streams.Err)
		o.Scaled = len(o.scale) > 0
		o.Hint = func(workload string, err error) error { return m.Hint(ctx, p.Client, "workload", workload, err) }
		if o.Abort.Enabled() && !o.DryRun {
			return upAttached(ctx, p, files, o, streams)
		}
		if o.watch.enabled {
			return m.upAndWatch(ctx, run, p, files, o, streams)
		}
		return m.upAndPrint(ctx, p, files, o.UpOptions, streams)
	})(run)
}

func (m *composer) upAndPrint(ctx context.Context, p *project.Project, files *compose.Project, o project.UpOptions, streams terminal.Streams) error {
	switch outcome, err := source.Up(ctx, p, files, o); {
	case err != nil:
		return err
	case o.DryRun || m.Output.Format != "table":
		return display.Plan(streams.Out, outcome.Plan, *m.Output, o.DryRun)
	default:
		return terminal.List(streams.Out, terminal.Output{Format: "table"}, outcome.Services, outcomeColumns)
	}
}

var outcomeColumns = terminal.Columns("service, result, status, ports", map[string]func(project.ServiceOutcome) string{
	"service": func(o project.ServiceOutcome) string { return o.Service },
	"result":  func(o project.ServiceOutcome) string { return o.Result },
	"status":  func(o project.ServiceOutcome) string { return o.Status },
	"ports":   func(o project.ServiceOutcome) string { return nouns.Endpoints(o.Routes, o.Ports) },
})

// setCounts applies --scale.
func setCounts(files *config.Files, scale []string) error {
	for _, text := range scale {
		name, number, _ := strings.Cut(text, "=")
		count, err := strconv.Atoi(number)
		if err != nil || count < 0 || count > cluster.MaxServiceCount {
			return terminal.Usage("cannot scale to %q: write SERVICE=COUNT, with a count from 0 to %d", text, cluster.MaxServiceCount)
		}
		if !project.SetCount(files, name, count) {
			return terminal.Usage("cannot scale to %q: this command starts no service %s", text, name)
		}
	}
	return nil
}

// Up runs `ciao compose up` with the given files.
func (s Session) Up(run *cli.Context, files []string, o project.UpOptions) error {
	m := &composer{Session: s, flags: compose.Options{Files: files}}
	return m.runUp(run, nil, upOptions{UpOptions: o})
}
