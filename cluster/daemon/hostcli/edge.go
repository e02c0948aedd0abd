//go:build linux && !clientonly

package hostcli

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// edgeCommands is the state of the commands below `ciao edge`.
type edgeCommands struct {
	machine install.Machine
	output  *terminal.Output
}

// Edge is `ciao edge`.
func (Commands) Edge(output *terminal.Output) *cli.Command {
	e := &edgeCommands{output: output}
	ps, stop := e.list("ps"), e.stop()
	ps.UsageText, stop.UsageText = "  sudo ciao edge container ps", "  sudo ciao edge container stop web"
	return &cli.Command{
		Name:  "edge",
		Usage: "Pool machines for containers, with no central machine",
		UsageText: `  sudo ciao edge create 192.0.2.1                      # prints the command for the others
  sudo ciao edge join 192.0.2.2 192.0.2.1 TOKEN
  sudo ciao edge run --name web -p 8080:80 nginx       # on any member`,
		Flags: []cli.Flag{rootFlag(&e.machine)},
		Subcommands: []*cli.Command{
			e.create(), e.join(), e.run(), e.list("list", "ls", "ps"), e.logs(), e.stop(), e.members(), e.token(), e.exit(),
			{
				Name:        "container",
				Usage:       "List or stop containers, as CARAVELA spells it",
				UsageText:   "  sudo ciao edge container ps",
				Subcommands: []*cli.Command{ps, stop},
			},
		},
	}
}

// local refuses the flags that select a cluster or a tenant.
func (e *edgeCommands) local(action cli.ActionFunc) cli.ActionFunc {
	return host.OnThisMachine(action, "context", "controller", "tenant")
}

// connected returns the action of a command that calls this machine's member daemon.
func (e *edgeCommands) connected(do func(*cli.Context, *edge.Client) error) cli.ActionFunc {
	return e.local(func(run *cli.Context) error {
		daemon, err := e.machine.Edge()
		if err != nil {
			return err
		}
		return do(run, daemon)
	})
}

// forPeople reports whether no machine-readable output was asked for.
func (e *edgeCommands) forPeople() bool { return e.output.Format == "table" && e.output.Template == "" }

// completeContainers completes the names of containers, each once.
func (e *edgeCommands) completeContainers(run *cli.Context) {
	daemon, err := e.machine.Edge()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(run.Context, terminal.LookupTimeout)
	defer cancel()
	containers, _ := daemon.List(ctx) // an error must not disturb the line
	for _, c := range containers {
		if !slices.Contains(run.Args().Slice(), c.Name) {
			fmt.Fprintln(run.App.Writer, terminal.Printable(c.Name))
		}
	}
}

func namesOf[T any](items []T, name func(T) string) []string {
	names := make([]string, len(items))
	for n, item := range items {
		names[n] = name(item)
	}
	return names
}
