package singlevm

import (
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *commands) env() *cli.Command {
	return &cli.Command{
		Name: "env", ArgsUsage: "[TENANT]", Usage: "Print the environment variables that connect ciao to the cluster",
		UsageText:    "  eval \"$(singlevm env)\"         # as tenant " + tenantNames[0] + "\n  eval \"$(singlevm env " + tenantNames[1] + ")\"",
		BashComplete: terminal.Words(tenantNames...),
		Action: func(run *cli.Context) error {
			tenant := tenantNames[0]
			if run.Args().Present() {
				tenant = run.Args().First()
			}
			if !slices.Contains(tenantNames, tenant) {
				return terminal.Usage("setup creates the tenants %s", strings.Join(tenantNames, " and "))
			}
			text, err := os.ReadFile(c.layout().Environment(tenant))
			if err != nil {
				return noCluster{c.layout()}
			}
			_, err = c.streams.Out.Write(text)
			return err
		},
	}
}
