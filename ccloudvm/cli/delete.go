package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) delete() *cli.Command {
	which := several{question: "Delete %s, including all disk contents and snapshots?"}
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, ArgsUsage: "[NAME…]", Usage: "Delete instances and all their data",
		UsageText: "  ccloudvm delete vm1 vm2", BashComplete: c.completeInstance, Flags: []cli.Flag{which.flag()},
		Action: c.onEach(&which, func(run *cli.Context, m *instance.Manager, name string) error {
			data := guestOnlyData(m, name)
			err := m.Delete(run.Context, name)
			if err == nil && data != "" {
				c.say("%s: deleted, with the contents of %s", name, data)
			} else if err == nil && terminal.Attended(c.streams) {
				c.say("%s: deleted", name)
			}
			return err
		}),
	}
}
