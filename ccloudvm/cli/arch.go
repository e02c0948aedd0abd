package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// archFlag is --arch. It stores the architecture's canonical name.
func archFlag(name *string) cli.Flag {
	return &cli.StringFlag{
		Name: "arch", Usage: "`ARCHITECTURE` of the guest: amd64 or arm64 (default the host's)",
		Action: func(_ *cli.Context, value string) error {
			a, err := arch.Parse(value)
			if err != nil {
				return terminal.Usage("--arch: %v", err)
			}
			*name = a.Name
			return nil
		},
	}
}
