package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/packages"
)

func (c *command) setup() *cli.Command {
	var guests string
	installer := packages.Installer{In: c.streams.In, Out: c.streams.Err}
	return &cli.Command{
		Name: "setup", Usage: "Install missing programs on this host (uses sudo)",
		UsageText: "  ccloudvm setup --dry-run",
		Flags:     []cli.Flag{archFlag(&guests), &cli.BoolFlag{Name: "dry-run", Destination: &installer.DryRun, Usage: "only print what would be done"}},
		Action: func(run *cli.Context) error {
			if err := installer.Install(run.Context, packages.ForGuests(arch.Of(guests))); err != nil {
				return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: err.Error(), Cause: err}
			}
			if err := installer.RegisterEmulator(run.Context, arch.Of(guests)); err != nil {
				fmt.Fprintf(c.streams.Err, "Cannot register qemu-user-static, so use downloaded %s images instead of building them: %v\n", guests, err)
			}
			return nil
		},
	}
}
