package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// sleeping is the category of suspend and resume.
const sleeping = "Suspend and resume instances"

func (c *command) suspend() *cli.Command {
	which := several{among: []ccloudvm.State{ccloudvm.StateRunning}}
	return &cli.Command{
		Name: "suspend", ArgsUsage: "[NAME…]", Usage: "Save the memory of instances to disk and end QEMU", Category: sleeping,
		UsageText: "  ccloudvm suspend vm1", BashComplete: c.completeInstance, Flags: []cli.Flag{which.flag()},
		Description: "`ccloudvm resume` continues from there, even after the host reboots. No program in the guest may be\nusing a mounted directory.",
		Action: c.onEach(&which, func(run *cli.Context, m *instance.Manager, name string) error {
			err := m.Suspend(run.Context, name)
			if err == nil {
				c.say("%s: suspended", name)
			}
			return err
		}),
	}
}

func (c *command) resume() *cli.Command {
	which := several{among: []ccloudvm.State{ccloudvm.StateSuspended}}
	return &cli.Command{
		Name: "resume", ArgsUsage: "[NAME…]", Usage: "Resume suspended instances", Category: sleeping,
		UsageText: "  ccloudvm resume vm1", BashComplete: c.completeInstance, Flags: []cli.Flag{which.flag()},
		Description: "A stopped instance is booted.",
		Action: c.onEach(&which, func(run *cli.Context, m *instance.Manager, name string) error {
			return c.watch(&which, name, func(report instance.Report) (ccloudvm.Instance, error) {
				return m.Start(run.Context, name, state.Overrides{}, report)
			})
		}),
	}
}
