package cli

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

func (c *command) completeInstance(run *cli.Context) {
	c.complete(run, func(m *instance.Manager) []string {
		// without any there is nothing to complete, and no error disturbs the line
		names, _ := m.Layout.Names()
		return names
	})
}

func (c *command) completeWorkload(run *cli.Context) {
	c.complete(run, func(m *instance.Manager) []string { return m.Workloads.Names() })
}

// complete offers each name once.
func (c *command) complete(run *cli.Context, names func(*instance.Manager) []string) {
	m, err := c.manager()
	if err != nil {
		return
	}
	for _, name := range names(m) {
		if !slices.Contains(run.Args().Slice(), name) {
			fmt.Fprintln(run.App.Writer, name)
		}
	}
}
