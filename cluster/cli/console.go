package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) console() *cli.Command {
	var console client.Console
	return &cli.Command{
		Name: "console", ArgsUsage: "INSTANCE", Usage: "Attach to the serial console of an active VM; Ctrl-] detaches",
		UsageText: `  ciao console db
  printf 'poweroff\n' | ciao console db`,
		Description: `All keys go to the VM, including Ctrl-C. Only new output is shown; ` + "`ciao logs INSTANCE`" + ` has
earlier output. Only one user can be attached at a time. If standard input or output is not a
terminal, ciao forwards the input unchanged, and exits on Ctrl-C or when the VM stops.`,
		BashComplete: s.complete(targets{}),
		Flags:        []cli.Flag{&cli.BoolFlag{Name: "force", Destination: &console.Takeover, Usage: "take the console over from its current user"}},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			err := sit(ctx, c, args[0], console, streams)
			switch {
			case errors.Is(err, terminal.ErrLeave):
				fmt.Fprintf(streams.Err, "\nleft the console of %s\n", args[0])
				return nil
			case err == nil:
				fmt.Fprintf(streams.Err, "\n%s has ended\n", args[0])
				return nil
			case errors.Is(err, context.Canceled):
				return terminal.Silent(err) // Ctrl-C is how it ends
			}
			return instances.hint(ctx, c, args[0], err)
		}),
	}
}

// sit makes this terminal the console's for as long as that lasts, if there is a person at it.
func sit(ctx context.Context, c *client.Client, instance string, console client.Console, streams terminal.Streams) error {
	console.Input, console.Output = streams.In, streams.Out
	if !terminal.Attended(streams) {
		return c.Console(ctx, instance, console)
	}
	screen, err := terminal.OpenScreen(streams, true)
	if err != nil {
		return err
	}
	defer screen.Close()
	console.Input = terminal.Leaving(screen.Keys)
	console.Joined = func() {
		fmt.Fprintf(streams.Err, "at the console of %s; Enter shows a prompt, Ctrl-] leaves\r\n", instance)
	}
	return c.Console(ctx, instance, console)
}
