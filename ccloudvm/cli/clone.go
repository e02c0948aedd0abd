package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// changing is the category of the commands that copy or change an instance.
const changing = "Clone, rename and edit instances"

func (c *command) clone() *cli.Command {
	var start bool
	return &cli.Command{
		Name: "clone", ArgsUsage: "NAME [COPY]", Usage: "Copy a stopped instance", Category: changing,
		UsageText: "  ccloudvm clone vm1 vm2 --start", BashComplete: c.completeInstance,
		Description: `The copy has the same disk and hardware, and its own name, addresses, SSH keys, machine-id and
random seed. Ports bound to an explicit host address stay with the original.`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "start", Destination: &start, Usage: "boot the copy"}},
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			made, err := m.Clone(run.Context, name, run.Args().Get(1))
			if err == nil && start {
				err = c.watch(&several{alone: true}, made.Name, func(report instance.Report) (ccloudvm.Instance, error) {
					return m.Start(run.Context, made.Name, state.Overrides{}, report)
				})
			}
			if err == nil {
				fmt.Fprintln(c.streams.Out, made.Name)
			}
			return err
		}),
	}
}

func (c *command) rename() *cli.Command {
	return &cli.Command{
		Name: "rename", Aliases: []string{"mv"}, ArgsUsage: "NAME NEW-NAME", Usage: "Rename a stopped instance", Category: changing,
		UsageText: "  ccloudvm rename vm1 web", BashComplete: c.completeInstance,
		Description: "The guest's host name changes at its next start.",
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			return m.Rename(run.Context, name, run.Args().Get(1))
		}),
	}
}
