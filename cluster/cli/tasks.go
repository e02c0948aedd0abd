package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) addTaskCommands(app *cli.App) {
	get := &cli.Command{
		Name:        "get",
		Usage:       "Show details of instances",
		UsageText:   "  get web",
		Subcommands: []*cli.Command{instances.showCommand(s)},
	}
	start, stop, list := app.Command("start"), app.Command("stop"), app.Command("list")
	for _, command := range []*cli.Command{start, stop, get} {
		command.ArgsUsage, command.BashComplete = "INSTANCE…", s.completeAll(instances)
		ofInstance := command.Command("instance")
		action := ofInstance.Action
		ofInstance.Action = func(run *cli.Context) error {
			s.rename = foreign.InstanceName
			return action(run)
		}
	}
	start.Subcommands = append(start.Subcommands, s.startFile())
	start.ArgsUsage = "FILE… | INSTANCE…"
	start.UsageText = "  start specs.json\n  start web-1 web-2"
	stop.UsageText = "  stop web-1 web-2"
	list.UsageText = "  list\n" + list.UsageText
	app.Commands = append(app.Commands, terminal.Together("Show an instance, or list the nodes that you can see", get, s.listVisibleNodes())...)
}

// impliedNoun returns the noun that start, stop, get or list mean without one.
func impliedNoun(verb string, args []string) string {
	switch {
	case verb == "list" && len(args) == 0:
		return "instances"
	case verb == "start" && len(args) > 0 && isFile(args[0]):
		return "file"
	case (verb == "start" || verb == "stop" || verb == "get") && !beginsWithNoun(args):
		return "instance"
	}
	return ""
}

// isFile tells a file from an instance, whose name has no dot or slash.
func isFile(arg string) bool {
	info, err := filekind.Stat(arg)
	return arg == "-" || strings.ContainsAny(arg, `./\`) || err == nil && info.Mode().IsRegular()
}

// beginsWithNoun keeps `stop volume db` and `stop instnace db` from stopping the instance db, and
// leaves `get nodes` to package othertools.
func beginsWithNoun(args []string) bool {
	if len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		misspelt := len(terminal.Nearest(args[0], []string{"instance"})) > 0 && !strings.ContainsAny(args[0], "-0123456789")
		return misspelt || othertools.Kind(args[0]) != ""
	}
	return len(args) > 0 && strings.HasSuffix(args[0], "s") && othertools.Kind(args[0]) != ""
}

var startedColumns = terminal.Columns("name, state, ports, id, reason", nouns.Instances.Values)

func (s *session) startFile() *cli.Command {
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name:      "file",
		ArgsUsage: "FILE…",
		Usage:     "Create the missing instances of files, start those that do not run, and print their ids",
		UsageText: "  start specs.json\n  start web.yaml --wait",
		Description: `FILE is a JSON array of tasks or any other file that "apply" reads. Stopped instances keep their
ids and data, and nothing is deleted.`,
		Flags: wait.flags(),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			files, err := terminal.Interruptible(ctx, func() (*config.Files, error) {
				files := &config.Files{Notify: terminal.Notes(streams.Err)}
				return files, readFiles(files, unique(args), streams.In)
			})
			if err != nil {
				return err
			}
			if len(files.Services)+len(files.Jobs) > 0 {
				return terminal.Usage("%s has services or jobs; use `apply -f FILE`", terminal.FileTitle(args[0]))
			}
			if len(files.Instances) == 0 {
				return terminal.Usage("%s has no instances to start; use `create workload FILE`, and then `create instance WORKLOAD`",
					terminal.FileTitle(args[0]))
			}
			tenant, err := nouns.ActingTenant(ctx, c)
			if exit.Code(err) == terminal.ExitUsage {
				return fmt.Errorf("%w, and `use tenant NAME` selects one", err)
			} else if err != nil {
				return err
			}
			c = c.ForTenant(tenant)
			p, err := deploy.NewPlan(ctx, c, files, planOptions(ctx, c, applyOptions{}, streams.Err))
			if errors.Is(err, cluster.ErrConflict) {
				return fmt.Errorf("%w\nif you have changed a task, `delete instance NAME --wait` and `delete workload NAME` remove the old one, with its data", err)
			}
			if err == nil {
				err = p.Apply(ctx)
			}
			if err != nil {
				return err
			}
			started, problem := startAgain(ctx, c, p.Existing, wait, streams)
			started = append(started, p.Created...)
			sorting.Sort(started, nouns.ByName(nouns.Instances.Name))
			if started, err = wait.until(ctx, c, streams, "active", started, client.Ready); err != nil {
				return also(problem, err)
			}
			return also(problem, terminal.List(streams.Out, s.output, started, startedColumns))
		}),
	})
}

// startAgain starts the instances that do not run. It first waits for those that are stopping,
// because stop returns before they have stopped.
func startAgain(ctx context.Context, c *client.Client, existing []api.Instance, wait waitFlags, streams terminal.Streams) ([]api.Instance, error) {
	stopping := slices.DeleteFunc(slices.Clone(existing), func(i api.Instance) bool {
		return i.Desired != cluster.WantStopped || i.State == cluster.Stopped || i.State == cluster.Missing
	})
	wait.wait = true
	if _, err := wait.until(ctx, c, streams, "stopped", stopping, client.Inactive); err != nil {
		return nil, err
	}
	return eachInstance(ctx, c, lists.Map(existing, func(i api.Instance) string { return i.ID }), (*client.Client).StartInstanceWithData)
}

// usedNode is what a tenant knows of a node. The fields are named as in api.Node.
type usedNode struct {
	ID        string `json:"id"`
	Hostname  string `json:"hostname"`
	Instances int    `json:"instances"`
	Running   int    `json:"running"`
}

var usedNodeColumns = terminal.Columns("hostname, running, id", map[string]func(usedNode) string{
	"running": func(n usedNode) string { return fmt.Sprintf("%d/%d", n.Running, n.Instances) },
})

// listVisibleNodes is `list nodes` for operators. Others get the nodes of their own instances.
func (s *session) listVisibleNodes() *cli.Command {
	all := s.listNodes()
	command := s.output.For(&cli.Command{
		Name:      "list-nodes",
		Usage:     "List all nodes (operator), or those that your instances are on",
		UsageText: "  list-nodes",
	})
	command.Action = func(run *cli.Context) error {
		if err := all.Action(run); !errors.Is(err, cluster.ErrPermission) {
			return err
		}
		return listed(s, user, usedNodeColumns, usedNodes)(run)
	}
	return command
}

func usedNodes(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) ([]usedNode, error) {
	own, err := c.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return nil, err
	}
	own = slices.DeleteFunc(own, func(i api.Instance) bool { return i.Node == "" })
	ids := unique(lists.Map(own, func(i api.Instance) string { return i.Node }))
	names, _ := c.Names(ctx, ids) // older controllers have none
	used, index := make([]usedNode, len(ids)), map[string]int{}
	for n, id := range ids {
		used[n], index[id] = usedNode{ID: id, Hostname: names[id]}, n
	}
	for _, instance := range own {
		node := &used[index[instance.Node]]
		if node.Instances++; instance.State == cluster.Active {
			node.Running++
		}
	}
	sorting.Sort(used, nouns.ByName(func(n usedNode) string { return n.Hostname }))
	display.Tell(streams.Err, "Showing the nodes that your instances are on; only operators see all nodes and their load.")
	return used, nil
}
