package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) run() *cli.Command {
	var input, tty bool
	var env []string
	cmd := guest.Command{Env: map[string]string{}}
	return &cli.Command{
		Name: "run", Aliases: []string{"exec"}, ArgsUsage: "[NAME] -- COMMAND…", Usage: "Run a command in an instance",
		UsageText: `  ccloudvm run -- df -h /                # in the only instance
  ccloudvm run -it vm1 -- top`,
		Description: `Each argument reaches the command exactly as it is. Inside a shared directory it runs in the same
directory of the guest, otherwise in the user's home. It gets the standard input; a pipe from which
the calling shell reads, as a loop reads its list, only with -i.`,
		BashComplete: c.completeInstance,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Destination: &input, Usage: "pass the standard input on in any case"},
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &tty, Usage: "give the command a terminal"},
			&cli.StringFlag{Name: "workdir", Aliases: []string{"w"}, Destination: &cmd.Dir, Usage: "run it in this `FOLDER` of the guest"},
			terminal.Repeated(&cli.StringFlag{Name: "env", Aliases: []string{"e"}, Usage: "set the variable `NAME=VALUE`"}, &env),
		},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			for _, pair := range env {
				key, value, ok := strings.Cut(pair, "=")
				if !ok || key == "" {
					return terminal.Usage("--env %s: it is NAME=VALUE", pair)
				}
				cmd.Env[key] = value
			}
			words := run.Args().Slice()
			behind := slices.Index(words, "--")
			name, err := m.Resolve(strings.Join(words[:behind], ""))
			if err != nil {
				return err
			}
			if cmd.Dir == "" {
				if cmd.Dir, err = sharedDir(run.Context, m, name); err != nil {
					return err
				}
			}
			cmd.Argv, cmd.Stdin = words[behind+1:], c.input(input || tty)
			err = c.inGuest(run.Context, m, name, cmd, tty)
			if exitCode(err) == notFound && len(cmd.Argv) == 1 && strings.ContainsAny(cmd.Argv[0], " \t") {
				fmt.Fprintf(c.streams.Err, "ccloudvm: no shell reads the command; for a whole line write: ccloudvm run %s -- sh -c %s\n", name, guest.Quote(cmd.Argv[0]))
			}
			return err
		}),
	}
}

// notFound is the exit code of a shell that lacks a command.
const notFound = 127

// sharedDir is where the guest has the working directory, or "".
func sharedDir(ctx context.Context, m *instance.Manager, name string) (string, error) {
	i, err := m.Get(ctx, name)
	return inGuestDirectory(m.Caller.WorkDir, i.Mounts), err
}
