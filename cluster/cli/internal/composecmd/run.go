package composecmd

import (
	"context"
	"io"
	"path"
	"slices"
	"time"

	"github.com/mattn/go-shellwords"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// oneOffFlags are the flags of compose run.
type oneOffFlags struct {
	remote.ExecOptions
	up                          project.UpOptions
	entrypoint                  string
	publish                     []string
	plain, remove, ports, quiet bool
}

func (m *composer) oneOff() *cli.Command {
	var o oneOffFlags
	return &cli.Command{
		Name: "run", ArgsUsage: "SERVICE [COMMAND…]", Usage: "Run a command in a new container of a service, and exit with its exit code",
		UsageText: "  ciao compose -p shop run -p 8000:8000 web ./serve   # -p before run names the project\n  ciao compose run --rm -T db psql -h db -U postgres < dump.sql",
		Description: `It starts the service's dependencies first. The container has the service's mounts, secrets and
network, and gets none of its traffic. It is deleted when the command ends, unless it is detached.`,
		Flags: slices.Concat(o.Flags(), m.verbosity.flags(), []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "env-from-file", TakesFile: true, Usage: "read NAME=VALUE lines from `FILE`; may be repeated"},
				&o.Environment.Files),
			&cli.StringFlag{Name: "entrypoint", Destination: &o.entrypoint, Usage: "replace the entrypoint with `COMMAND`"},
			&cli.BoolFlag{Name: "detach", Aliases: []string{"d"}, Destination: &o.Detach, Usage: "run in the background, and print the instance's name"},
			&cli.BoolFlag{Name: "rm", Destination: &o.remove, Usage: "delete even a detached container when it exits"},
			&cli.BoolFlag{Name: "no-tty", Aliases: []string{"T", "no-TTY"}, Destination: &o.plain, Usage: "allocate no terminal"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &o.TTY, Hidden: true},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: &o.quiet, Hidden: true},
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Value: true, Destination: &o.Input, Hidden: true},
			&cli.BoolFlag{Name: "no-deps", Destination: &m.flags.NoDeps, Usage: "leave the service's dependencies alone"},
			terminal.Repeated(&cli.StringFlag{Name: "publish", Aliases: []string{"p"}, Usage: "publish a `PORT`, such as 8080:80; may be repeated"}, &o.publish),
			&cli.BoolFlag{Name: "service-ports", Aliases: []string{"P"}, Destination: &o.ports, Usage: "publish the service's ports, if they are free"},
			&cli.BoolFlag{Name: "build", Destination: &o.up.Supply.Build, Usage: "build images even if they have been uploaded"},
			&cli.BoolFlag{Name: "remove-orphans", Destination: &o.up.RemoveOrphans, Usage: "delete services that are no longer in the files"},
			&cli.BoolFlag{Name: "force", Destination: &o.up.Force, Usage: "allow changes that discard, hide or detach data"},
			pullPolicyFlag(&o.up.Pull),
		}),
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			options, err := o.options(run)
			if err != nil {
				return err
			}
			files, err := m.load(run, []string{options.Service})
			if err != nil {
				return err
			}
			return m.Connected(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				p, err := m.find(ctx, c, files.Identity, streams.Err)
				if err != nil {
					return err
				}
				log := streams.Err
				if o.quiet {
					log, p.Observer = io.Discard, withoutProgress(p.Observer)
				}
				o.up.Supply.Progress, o.up.Supply.Meter = log, display.NewProgress(log)
				request, err := p.PrepareRun(ctx, files, options, o.up)
				if err != nil {
					return err
				}
				defer p.FetchCode(ctx, files, time.Now())
				if o.Detach {
					return remote.RunDetached(ctx, p.Client, request, streams, log)
				}
				return remote.RunAttached(ctx, p.Client, request, streams, log)
			})(run)
		},
	}
}

func (o *oneOffFlags) options(run *cli.Context) (options project.RunOptions, err error) {
	options = project.RunOptions{Service: run.Args().First(), Command: run.Args().Tail(), User: o.User, Ports: o.ports}
	if o.ports && len(o.publish) > 0 {
		return options, terminal.Usage("use either --service-ports or --publish")
	}
	if options.Publish, err = compose.ParsePorts(o.publish); err != nil {
		return options, err
	}
	if o.Directory != "" {
		options.Directory = path.Clean(o.Directory)
	}
	if run.IsSet("entrypoint") {
		if options.Entrypoint, err = shellwords.Parse(o.entrypoint); err != nil {
			return options, terminal.Usage("--entrypoint %q: close its quotes, and escape special characters as in a shell", o.entrypoint)
		} else if len(options.Entrypoint) == 0 {
			options.Entrypoint = []string{""}
		}
	}
	streams := terminal.StreamsOf(run)
	_, keyboard := terminal.Keyboard(streams.In)
	options.OneOff.Attach, options.OneOff.Remove = !o.Detach, o.Detach && o.remove
	plain := o.plain || run.IsSet("tty") && !o.TTY
	options.OneOff.Input, options.OneOff.TTY = o.Input, !plain && (o.Detach && o.TTY || keyboard && terminal.Interactive(streams.Out))
	options.Environment, err = o.Environment.Read(run.Context)
	return options, err
}
