package cli

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

func (c *command) sshConfig() *cli.Command {
	var agent bool
	return &cli.Command{
		Name: "ssh-config", ArgsUsage: "[NAME…]", Usage: "Print the SSH configuration for ssh, scp, rsync and editors", Category: reaching,
		UsageText: "  ccloudvm ssh-config vm1 > config; ssh -F config vm1",
		Description: `Put this line at the top of ~/.ssh/config to make "ssh vm1" work for all present and future
instances. scp, rsync and editors that use SSH then work too:

  Include ~/.local/share/ccloudvm/instances/*/ssh.config`,
		BashComplete: c.completeInstance,
		Flags:        []cli.Flag{agentFlag(&agent)},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			which := several{all: run.NArg() == 0}
			names, err := which.names(run, m)
			if err != nil {
				return err
			}
			for _, name := range names {
				if _, err := m.Get(run.Context, name); err != nil {
					return err
				}
				text, err := os.ReadFile(m.Layout.SSHConfig(name))
				if err != nil {
					return err
				}
				fmt.Fprintf(c.streams.Out, "%s", text)
				if agent {
					fmt.Fprintln(c.streams.Out, "  ForwardAgent yes")
				}
			}
			return nil
		}),
	}
}
