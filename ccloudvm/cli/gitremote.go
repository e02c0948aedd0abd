package cli

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// gitRemote is the command that the host's git runs to reach a guest's copy.
func (c *command) gitRemote() *cli.Command {
	return &cli.Command{
		Name: instance.GitCommand, ArgsUsage: "SERVICE URL", Usage: "Serve a git remote from an instance", Hidden: true,
		Action: func(run *cli.Context) error {
			service := run.Args().First()
			if service != "upload-pack" && service != "receive-pack" {
				return terminal.Usage("SERVICE must be upload-pack or receive-pack")
			}
			m, err := c.manager()
			if err != nil {
				return err
			}
			r, err := m.RecordOfRemote(run.Args().Get(1))
			if err != nil {
				return err
			}
			cmd := guest.Command{Argv: r.Copy.Service(service), Stdin: c.streams.In, Env: map[string]string{"GIT_PROTOCOL": os.Getenv("GIT_PROTOCOL")}}
			return c.inGuest(run.Context, m, r.Name, cmd, session{})
		},
	}
}
