package cli

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/mattn/go-shellwords"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// oneOffFlags are the flags of compose run.
type oneOffFlags struct {
	execOptions
	up                                  project.UpOptions
	entrypoint                          string
	publish                             []string
	plain, detach, remove, ports, quiet bool
}

func (m *composer) oneOff() *cli.Command {
	var o oneOffFlags
	return &cli.Command{
		Name: "run", ArgsUsage: "SERVICE [COMMAND…]", Usage: "Run a command in a new container of a service, and exit with its exit code",
		UsageText: "  ciao compose -p shop run -p 8000:8000 web ./serve   # -p before run names the project\n  ciao compose run --rm -T db psql -h db -U postgres < dump.sql",
		Description: `It starts the service's dependencies first. The container has the service's mounts, secrets and
network, and gets none of its traffic. It is deleted when the command ends, unless it is detached.`,
		Flags: slices.Concat(o.flags(), ignoredFlags("quiet-pull", "quiet-build"), []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "env-from-file", TakesFile: true, Usage: "read NAME=VALUE lines from `FILE`; may be repeated"},
				&o.environment.files),
			&cli.StringFlag{Name: "entrypoint", Destination: &o.entrypoint, Usage: "replace the entrypoint with `COMMAND`"},
			&cli.BoolFlag{Name: "detach", Aliases: []string{"d"}, Destination: &o.detach, Usage: "run in the background, and print the instance's name"},
			&cli.BoolFlag{Name: "rm", Destination: &o.remove, Usage: "delete even a detached container when it exits"},
			&cli.BoolFlag{Name: "no-tty", Aliases: []string{"T", "no-TTY"}, Destination: &o.plain, Usage: "allocate no terminal"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &o.tty, Hidden: true},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: &o.quiet, Hidden: true},
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Value: true, Destination: &o.input, Hidden: true},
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
			return m.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				p, err := m.find(ctx, c, files.Identity, streams.Err)
				if err != nil {
					return err
				}
				log := streams.Err
				if o.quiet {
					log, p.Observer = io.Discard, withoutProgress(p.Observer)
				}
				o.up.Supply.Progress, o.up.Supply.Meter = log, newProgress(log)
				request, err := p.PrepareRun(ctx, files, options, o.up)
				if err != nil {
					return err
				}
				defer p.RecordTracked(ctx, files, edits.Tracked)
				if o.detach {
					return runDetached(ctx, p.Client, request, streams, log)
				}
				return runAttached(ctx, p.Client, request, streams, log)
			})(run)
		},
	}
}

func (o *oneOffFlags) options(run *cli.Context) (options project.RunOptions, err error) {
	options = project.RunOptions{Service: run.Args().First(), Command: run.Args().Tail(), User: o.user, Ports: o.ports}
	if o.ports && len(o.publish) > 0 {
		return options, terminal.Usage("use either --service-ports or --publish")
	}
	if options.Publish, err = compose.ParsePorts(o.publish); err != nil {
		return options, err
	}
	if o.directory != "" {
		options.Directory = path.Clean(o.directory)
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
	options.OneOff.Attach, options.OneOff.Remove = !o.detach, o.detach && o.remove
	plain := o.plain || run.IsSet("tty") && !o.tty
	options.OneOff.Input, options.OneOff.TTY = o.input, !plain && (o.detach && o.tty || keyboard && terminal.Interactive(streams.Out))
	options.Environment, err = o.environment.read(run.Context)
	return options, err
}

// runAttached connects the streams to a one-off container, and returns its exit code as an error.
func runAttached(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams, log io.Writer) error {
	start := startProgress{progress: newProgress(log), log: streams.Err}
	run, err := c.Run(ctx, client.Run{Request: request, Starting: start.see, Attached: func(ctx context.Context, i api.Instance) error {
		start.end()
		notePorts(log, i)
		e := client.Execution{Output: streams.Out, Errors: streams.Err}
		if request.OneOff.Input {
			e.Input = streams.In
		}
		_, err := execute(ctx, e, request.OneOff.TTY, streams, func(ctx context.Context, e client.Execution) (int, error) { return 0, c.Attach(ctx, i.ID, e) })
		return err
	}})
	switch start.end(); {
	case ctx.Err() != nil:
		return terminal.Silent(ctx.Err())
	case err != nil:
		return err
	}
	return commandError(run)
}

// runDetached waits until a one-off container has started, and prints its name.
func runDetached(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams, log io.Writer) error {
	start := startProgress{progress: newProgress(log), log: streams.Err}
	i, err := c.RunDetached(ctx, request, start.see)
	if start.end(); err == nil {
		notePorts(log, i)
		_, err = fmt.Fprintln(streams.Out, i.Name)
	}
	return err
}

// notePorts prints the published ports of a one-off container, which ps and port do not list.
func notePorts(log io.Writer, i api.Instance) {
	if len(i.Ports) > 0 {
		notes(log)("publishing " + nouns.PublishedPorts(i.Ports))
	}
}
