package composecmd

import (
	"context"
	"runtime"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func indexFlag(into *int) cli.Flag {
	return &cli.IntFlag{Name: "index", Destination: into, DefaultText: "first running", Usage: "`NUMBER` of the service's instance"}
}

func (m *composer) exec() *cli.Command {
	var index int
	var plain bool
	var o remote.ExecOptions
	var line *cli.Context
	return &cli.Command{
		Name: "exec", ArgsUsage: "SERVICE COMMAND…", Usage: "Run a command in a service, and exit with its exit code",
		UsageText:   "  ciao compose exec db psql -U postgres\n  ciao compose exec db psql -U postgres < dump.sql",
		Description: "It forwards standard input, and allocates a terminal if both input and output are terminals.",
		Flags: append(o.Flags(), indexFlag(&index),
			&cli.BoolFlag{Name: "detach", Aliases: []string{"d"}, Destination: &o.Detach, Usage: "run the command in the background"},
			&cli.BoolFlag{Name: "no-tty", Aliases: []string{"T", "no-TTY"}, Destination: &plain, Usage: "allocate no terminal"},
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Value: true, Destination: &o.Input, Hidden: true}),
		BashComplete: m.completeServices,
		Before:       func(run *cli.Context) error { line = run; return nil },
		Action: m.inProject(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			i, err := p.Member(args[0], index)
			if err != nil {
				return err
			}
			if i.State == cluster.Missing {
				return exit.Conflict("service %s cannot be reached (%s); try again when its node is back", args[0], p.InstanceStatus(i))
			} else if i.State != cluster.Active {
				return exit.Conflict("service %s is not running (%s); `ciao compose up %[1]s` starts it", args[0], p.InstanceStatus(i))
			}
			_, keyboard := terminal.Keyboard(streams.In)
			o.TTY = !plain && keyboard && terminal.Interactive(streams.Out)
			return p.Exec(ctx, i, m.mounts(line, p), func() error {
				return m.Hint(ctx, p.Client, "instance", i.ID, remote.Exec(ctx, p.Client, i.ID, args[1:], o, streams))
			})
		}),
	}
}

// cp is ciao cp with the names of services.
func (m *composer) cp() *cli.Command {
	var index int
	var follow bool
	return &cli.Command{
		Name: "cp", ArgsUsage: "SOURCE DESTINATION", Usage: "Copy files to or from a service's instance",
		UsageText:   "  ciao compose cp db:/tmp/dump.sql .",
		Description: "One of the two is SERVICE:PATH. See `ciao cp --help`.",
		Flags:       []cli.Flag{indexFlag(&index), remote.FollowLinkFlag(&follow)},
		Action: m.inProject(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) (err error) {
			var i api.Instance
			var local, inside string
			var inward bool
			for n, arg := range args {
				name, path := remote.SplitPath(arg, runtime.GOOS)
				if name == "" {
					local = path
					continue
				}
				if i, err = p.Member(name, index); err != nil {
					return err
				}
				args[n], inside, inward = i.Name+":"+path, path, n == 1
			}
			if instance, err := remote.Copy(ctx, p.Client, args, follow, streams); err != nil {
				return m.Hint(ctx, p.Client, "instance", instance, err)
			}
			if !inward {
				return nil
			}
			if err := supply.CopiedIn(ctx, p.Client, p.Machine, local, i, inside); err != nil {
				display.Tell(streams.Err, "warning: %v", err)
			}
			return nil
		}),
	}
}
