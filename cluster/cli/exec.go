package cli

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// commandEnded is the non-zero exit code of an executed command, which ciao exits with, too.
type commandEnded int

func (c commandEnded) Error() string {
	return fmt.Sprintf("the command ended with exit code %d", int(c))
}

// execOptions are the flags of `ciao exec` and `ciao compose exec`.
type execOptions struct {
	input, tty, detach bool
	user, directory    string
	environment        environmentFlags
}

// flags returns the flags that both commands spell alike.
func (o *execOptions) flags() []cli.Flag {
	return []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "env", Aliases: []string{"e"}, Usage: "set the variable `NAME[=VALUE]`; may be repeated"}, &o.environment.variables),
		&cli.StringFlag{Name: "workdir", Aliases: []string{"w"}, Destination: &o.directory, Action: terminal.NotEmpty("workdir"), Usage: "run in the directory at this absolute `PATH`"},
		&cli.StringFlag{Name: "user", Aliases: []string{"u"}, Destination: &o.user, Action: terminal.NotEmpty("user"), Usage: "run as `USER[:GROUP]`, by name or id; containers only"},
	}
}

func (s *session) exec() *cli.Command {
	var o execOptions
	return &cli.Command{
		Name: "exec", ArgsUsage: "INSTANCE COMMAND…", Usage: "Run a command in an active instance, and exit with its exit code",
		UsageText: `  ciao exec web-1 ls -l /etc
  ciao exec -it web-1 sh
  tar c . | ciao exec -i web-1 tar x -C /srv`,
		BashComplete: s.complete(targets{}),
		Flags: append(o.flags(),
			&cli.BoolFlag{Name: "stdin", Aliases: []string{"i"}, Destination: &o.input, Usage: "forward standard input"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &o.tty, Usage: "allocate a terminal; with -i, forward all keys including Ctrl-C"},
		),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			return runCommand(ctx, c, s.instanceFor(ctx, c, args[0]), args[1:], o, streams)
		}),
	}
}

func runCommand(ctx context.Context, c *client.Client, instance string, command []string, o execOptions, streams terminal.Streams) error {
	variables, err := o.environment.read(ctx)
	if err != nil {
		return err
	}
	e := client.Execution{Command: command, User: o.user, Output: streams.Out, Errors: streams.Err}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		e.Environment = append(e.Environment, name+"="+variables[name])
	}
	if o.directory != "" {
		e.Directory = path.Clean(o.directory)
	}
	if o.detach {
		return c.ExecDetached(ctx, instance, api.ExecDetached{Command: command, User: e.User, Directory: e.Directory, Environment: e.Environment})
	}
	if o.input {
		e.Input = streams.In
	}
	code, err := execute(ctx, e, o.tty, streams, func(ctx context.Context, e client.Execution) (int, error) { return c.Exec(ctx, instance, e) })
	switch {
	case err != nil:
		return instances.hint(ctx, c, instance, err)
	case code != 0:
		return terminal.Silent(commandEnded(code))
	}
	return nil
}

// execute runs a command through call. With tty, it attaches this terminal to it.
func execute(ctx context.Context, e client.Execution, tty bool, streams terminal.Streams,
	call func(context.Context, client.Execution) (int, error),
) (int, error) {
	if !tty {
		return call(ctx, e)
	}
	screen, err := terminal.OpenScreen(streams, e.Input != nil)
	if err != nil {
		return 0, err
	}
	defer screen.Close()
	if e.Input != nil {
		e.Input = screen.Keys
	}
	sizes := make(chan cluster.TerminalSize)
	ctx, cancel := context.WithCancel(ctx)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		screen.Follow(ctx, func(width, height int) {
			select {
			case sizes <- cluster.TerminalSize{Width: width, Height: height}:
			case <-ctx.Done():
			}
		})
	}()
	defer func() { cancel(); <-followed }()
	e.TTY, e.Sizes = true, sizes
	e.Size.Width, e.Size.Height = screen.Size()
	return call(ctx, e)
}
