package cli

import (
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
			return nil
		},
	}
}
