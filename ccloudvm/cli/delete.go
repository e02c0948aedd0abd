package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

func (c *command) delete() *cli.Command {
	var which several
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, ArgsUsage: "[NAME…]", Usage: "Delete instances and all their data",
		UsageText: "  ccloudvm delete vm1 vm2", BashComplete: c.completeInstance, Flags: []cli.Flag{which.flag()},
		Action: c.onEach(&which, func(run *cli.Context, m *instance.Manager, name string) error { return m.Delete(run.Context, name) }),
	}
}
