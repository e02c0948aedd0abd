package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) exec() *cli.Command {
	var o remote.ExecOptions
	return &cli.Command{
		Name: "exec", ArgsUsage: "INSTANCE COMMAND…", Usage: "Run a command in an active instance, and exit with its exit code",
		UsageText: `  ciao exec web-1 ls -l /etc
  ciao exec -it web-1 sh
  tar c . | ciao exec -i web-1 tar x -C /srv`,
		BashComplete: s.complete(targets{}),
		Flags: append(o.Flags(),
			&cli.BoolFlag{Name: "stdin", Aliases: []string{"i"}, Destination: &o.Input, Usage: "forward standard input"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &o.TTY, Usage: "allocate a terminal; with -i, forward all keys including Ctrl-C"},
		),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			instance := s.instanceFor(ctx, c, args[0])
			return instances.hint(ctx, c, instance, remote.Exec(ctx, c, instance, args[1:], o, streams))
		}),
	}
}
