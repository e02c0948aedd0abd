package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// inspecting is the description of both status and instances in `ccloudvm --help`.
const inspecting = "Show an instance's details, or list all instances"

func (c *command) instances() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "instances", Aliases: []string{"list", "ls"}, Usage: "List the instances", Category: inspecting,
		UsageText: "  ccloudvm instances\n  ccloudvm instances -f '{{.name}} {{.state}}'",
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			list, err := m.List(run.Context)
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list,
				terminal.Choose(columns, "name", "state", "address", "networks", "workload", "cpus", "memory", "disk", "reason"))
		}),
	})
}
