package cli

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// telling is the category of the verbs that say what happened.
const telling = "Show a guest's logs, and follow state changes"

func (c *command) logs() *cli.Command {
	var cloudInit, supervisor, egress, servers, follow bool
	return &cli.Command{
		Name: "logs", ArgsUsage: "[NAME]", Usage: "Show the guest's console log, or that of cloud-init or of servers", Category: telling,
		UsageText: "  ccloudvm logs vm1 --cloud-init\n  ccloudvm logs -f", BashComplete: c.completeInstance,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "servers", Destination: &servers, Usage: "show the output of the project's servers and containers"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &follow, Usage: "like --servers, and keep showing new output"},
			&cli.BoolFlag{Name: "cloud-init", Destination: &cloudInit, Usage: "show the set-up's output; the guest must be running"},
			&cli.BoolFlag{Name: "supervisor", Destination: &supervisor, Usage: "show the log of the instance's supervisor"},
			&cli.BoolFlag{Name: "egress", Destination: &egress, Usage: "show the refused and failed requests of a sandbox"},
		},
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			switch {
			case (servers || follow) && (cloudInit || supervisor || egress):
				return terminal.Usage("--servers and --follow show the servers' output, so they cannot be combined with another log")
			case servers || follow:
				cmd, err := project.Logs(follow)
				if err != nil {
					return err
				}
				cmd.Stdout = terminal.Plain(c.streams.Out)
				return c.inGuest(run.Context, m, name, cmd, session{})
			case cloudInit:
				cmd := guest.Command{Argv: []string{"sudo", "cat", "/var/log/cloud-init-output.log"}}
				return c.inGuest(run.Context, m, name, cmd, session{})
			case supervisor:
				return c.cat(m.Layout.SupervisorLog(name), name)
			case egress:
				return c.egressLog(m, name)
			default:
				return c.cat(m.Layout.ConsoleLog(name), name)
			}
		}),
	}
}

func (c *command) cat(path, name string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: name + " has no such log yet: it was never started", Cause: err}
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(c.streams.Out, f)
	return err
}
