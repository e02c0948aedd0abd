package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// revoke works on the files of the machine that has the cluster's authority, and asks no
// controller: that may be what was stolen.
func revoke() *cli.Command {
	var file string
	const example = "  ciao revoke certificate /etc/ciao/users/alice.pem"
	return &cli.Command{
		Name: "revoke", Usage: "Revoke certificates, on the machine with the cluster's authority", UsageText: example, Flags: []cli.Flag{configFlag(&file)},
		Subcommands: []*cli.Command{{
			Name: "certificate", Aliases: []string{"certificates"}, ArgsUsage: "FILE|SERIAL…", UsageText: example,
			Usage: "Revoke certificates of users and daemons, on the machine with the cluster's authority",
			Action: func(run *cli.Context) error {
				list, err := revokeLocally(file, run.Args().Slice())
				if err != nil {
					return err
				}
				fmt.Fprintf(run.App.ErrWriter, "%s revoked in %s; a controller that has this file tells the scheduler and the nodes within seconds\n", plural(run.NArg(), "certificate"), list)
				return nil
			},
		}},
	}
}
