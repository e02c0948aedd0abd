// Package remote runs commands in instances and copies their files, for both `ciao` and
// `ciao compose`.
package remote

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// ExecOptions are the flags of `ciao exec` and `ciao compose exec`.
type ExecOptions struct {
	Input, TTY, Detach bool
	User, Directory    string
	Environment        Environment
}

// Flags returns the flags that both commands spell alike.
func (o *ExecOptions) Flags() []cli.Flag {
	return []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "env", Aliases: []string{"e"}, Usage: "set the variable `NAME[=VALUE]`; may be repeated"}, &o.Environment.Variables),
		&cli.StringFlag{Name: "workdir", Aliases: []string{"w"}, Destination: &o.Directory, Action: terminal.NotEmpty("workdir"), Usage: "run in the directory at this absolute `PATH`"},
		&cli.StringFlag{Name: "user", Aliases: []string{"u"}, Destination: &o.User, Action: terminal.NotEmpty("user"), Usage: "run as `USER[:GROUP]`, by name or id; containers only"},
	}
}

// Exec runs a command in an instance, and returns its exit code as an error.
func Exec(ctx context.Context, c *client.Client, instance string, command []string, o ExecOptions, streams terminal.Streams) error {
	variables, err := o.Environment.Read(ctx)
	if err != nil {
		return err
	}
	e := client.Execution{Command: command, User: o.User, Output: streams.Out, Errors: streams.Err}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		e.Environment = append(e.Environment, name+"="+variables[name])
	}
	if o.Directory != "" {
		e.Directory = path.Clean(o.Directory)
	}
	if o.Detach {
		return c.ExecDetached(ctx, instance, api.ExecDetached{Command: command, User: e.User, Directory: e.Directory, Environment: e.Environment})
	}
	if o.Input {
		e.Input = streams.In
	}
	code, err := execute(ctx, e, o.TTY, streams, func(ctx context.Context, e client.Execution) (int, error) { return c.Exec(ctx, instance, e) })
	switch {
	case err != nil:
		return err
	case code != 0:
		return terminal.Silent(exit.Status(code))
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
