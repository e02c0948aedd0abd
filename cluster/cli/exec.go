package cli

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// commandEnded is the non-zero exit code of an executed command, which ciao exits with, too.
type commandEnded int

func (c commandEnded) Error() string {
	return fmt.Sprintf("the command ended with exit code %d", int(c))
}

func (s *session) exec() *cli.Command {
	var input, tty bool
	return &cli.Command{
		Name: "exec", ArgsUsage: "INSTANCE COMMAND…", Usage: "Run a command in an active instance, and exit with its exit code",
		UsageText: `  ciao exec web-1 ls -l /etc
  ciao exec -it web-1 sh
  tar c . | ciao exec -i web-1 tar x -C /srv`,
		BashComplete: s.complete(targets{}),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "stdin", Aliases: []string{"i"}, Destination: &input, Usage: "forward standard input"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &tty, Usage: "allocate a terminal; with -i, forward all keys including Ctrl-C"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			return runCommand(ctx, c, args[0], args[1:], input, tty, streams)
		}),
	}
}

func runCommand(ctx context.Context, c *client.Client, instance string, command []string, input, tty bool, streams terminal.Streams) error {
	e := client.Execution{Command: command, Output: streams.Out, Errors: streams.Err}
	if input {
		e.Input = streams.In
	}
	code, err := execute(ctx, c, instance, e, tty, streams)
	switch {
	case err != nil:
		return instances.hint(ctx, c, instance, err)
	case code != 0:
		return terminal.Silent(commandEnded(code))
	}
	return nil
}

// execute runs a command. With tty, it attaches this terminal to it.
func execute(ctx context.Context, c *client.Client, instance string, e client.Execution, tty bool, streams terminal.Streams) (int, error) {
	if !tty {
		return c.Exec(ctx, instance, e)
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
	return c.Exec(ctx, instance, e)
}
