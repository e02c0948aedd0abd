package cli

import (
	"context"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// next runs when there are no arguments: it lists the instances and suggests commands.
func (c *command) next(ctx context.Context) error {
	m, err := c.manager()
	if err != nil {
		return err
	}
	list, err := m.List(ctx)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		if err := terminal.List(c.streams.Out, terminal.Output{Format: "table"}, list, terminal.Choose(columns, "name", "state", "address", "workload", "reason")); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(c.streams.Out, "There are no virtual machines yet.")
	}
	table := tabwriter.NewWriter(c.streams.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nNext steps:")
	program := terminal.Program("ccloudvm")
	lacks := slices.ContainsFunc(packages.For(packages.Machines), func(n packages.Need) bool { return !n.Optional && !n.Here() })
	var own []string
	if p, _ := project.FindOrDetect(m); p != nil {
		own, _ = p.Names()
		fmt.Fprintf(table, "  %s up\tcreate or start this project's VMs\n", program)
	}
	for n, i := range list {
		if up := m.UpCommand(i.Name); up != "" && i.State == ccloudvm.StateStopped {
			if !slices.Contains(own, i.Name) {
				fmt.Fprintf(table, "  %s\tstart %s and its servers\n", terminal.Printable(pasteable(up)), i.Name)
			}
			list[n].State = "" // so that steps does not suggest start
		}
	}
	for _, step := range steps(list, lacks) {
		fmt.Fprintf(table, "  %s %s\t%s\n", program, step[0], step[1])
	}
	return table.Flush()
}

// steps returns the suggested commands and their descriptions. lacks means that the host is missing
// a program.
func steps(list []ccloudvm.Instance, lacks bool) (steps [][2]string) {
	add := func(command, text string) { steps = append(steps, [2]string{command, text}) }
	in := func(state ccloudvm.State) string {
		at := slices.IndexFunc(list, func(i ccloudvm.Instance) bool { return i.State == state })
		if at < 0 {
			return ""
		}
		return list[at].Name
	}
	if lacks {
		add("setup", "install what this host is missing")
	}
	if name := in(ccloudvm.StateRunning); name != "" {
		add("connect "+name, "open a shell in it")
		add("run "+name+" -- df -h", "run a single command")
		add("stop "+name, "shut it down")
	} else if name := in(ccloudvm.StateStopped); name != "" {
		add("start "+name, "boot it")
	}
	if name := in(ccloudvm.StateFailed); name != "" {
		add("status "+name, "see why it failed")
	}
	if len(list) == 0 {
		add("create "+standard, "create one; it takes a minute or two")
	}
	add("workloads", "list what you can create")
	add("--help", "list all commands")
	return steps
}
