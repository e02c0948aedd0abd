package singlevm

import (
	"context"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// NodeStatus is how one node is.
type NodeStatus struct {
	Number   int    `json:"number"`
	Hostname string `json:"hostname"`
	ID       string `json:"id"`
	Daemon   string `json:"daemon"`
	Fault    fault  `json:"fault,omitempty"` // what was done to it
	State    string `json:"state"`           // what the cluster says of it
}

var nodeColumns = terminal.Columns("node, hostname, id, daemon, state, fault", map[string]func(NodeStatus) string{
	"node": func(n NodeStatus) string { return strconv.Itoa(n.Number) },
})

func (c *commands) node() *cli.Command {
	return &cli.Command{
		Name: "node", Usage: "Add and remove nodes, and simulate node failures",
		UsageText: `  singlevm setup --nodes 3
  singlevm node partition 2      # ciao list nodes: after a while it is missing
  singlevm node heal 2`,
		Subcommands: []*cli.Command{
			c.nodeList(), c.nodeAdd(), c.nodeRemove(),
			c.nodeFault("stop", "Simulate a power failure: kill a node's launcher, CNCIs, containers and network", stopped),
			c.nodeFault("freeze", "Freeze all processes of a node", frozen),
			c.nodePartition(), c.nodeHeal(),
		},
	}
}

func (c *commands) nodeList() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "list", Usage: "List the nodes", UsageText: "  singlevm node list",
		Action: c.harness(func(run *cli.Context, s *Setup) error {
			nodes, err := s.Nodes(run.Context)
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, nodes, nodeColumns)
		}),
	})
}

func (c *commands) nodeAdd() *cli.Command {
	return &cli.Command{
		Name: "add", Usage: "Add a node, and wait until it is ready", UsageText: "  singlevm node add",
		Action: c.asRoot(func(run *cli.Context, s *Setup) error {
			number, err := s.AddNode(run.Context)
			if err != nil {
				return err
			}
			s.progress.say("Node %d is ready.", number)
			return nil
		}),
	}
}

func (c *commands) nodeRemove() *cli.Command {
	var force bool
	remove := func(s *Setup, ctx context.Context, number int) error { return s.RemoveNode(ctx, number, force) }
	command := c.onNode("remove", "Evacuate a node and remove it permanently", remove, "is gone")
	command.Flags = []cli.Flag{
		&cli.BoolFlag{Name: "force", Destination: &force, Usage: "power it off first, and delete its volumes and disks, as if it were lost"},
	}
	return command
}

func (c *commands) nodeFault(name, usage string, wanted fault) *cli.Command {
	do := func(s *Setup, ctx context.Context, number int) error { return s.Break(ctx, number, wanted) }
	return c.onNode(name, usage, do, "is "+string(wanted))
}

func (c *commands) nodePartition() *cli.Command {
	var from string
	do := func(s *Setup, ctx context.Context, number int) error {
		wanted, known := map[string]fault{"cluster": partitioned, "ceph": partitionedCeph, "both": partitionedBoth}[from]
		if !known {
			return terminal.Usage("--from must be cluster, ceph or both, not %q", from)
		}
		return s.Break(ctx, number, wanted)
	}
	command := c.onNode("partition", "Drop a node's traffic with the cluster, with Ceph, or both", do, "is partitioned")
	command.Flags = []cli.Flag{
		&cli.StringFlag{Name: "from", Value: "cluster", Destination: &from, Usage: "`WHAT` the node cannot reach: cluster, ceph or both"},
	}
	return command
}

func (c *commands) nodeHeal() *cli.Command {
	command := c.onNode("heal", "Undo a simulated failure", (*Setup).Heal, "is whole again")
	command.Aliases = []string{"start"}
	return command
}

// onNode makes a command about one node, and says what the node is after it.
func (c *commands) onNode(name, usage string, do func(*Setup, context.Context, int) error, after string) *cli.Command {
	return &cli.Command{
		Name: name, ArgsUsage: "N", Usage: usage, UsageText: "  singlevm node " + name + " 2", BashComplete: c.complete((*Setup).nodeNumbers),
		Action: func(run *cli.Context) error {
			number, err := strconv.Atoi(run.Args().First())
			if err != nil || number < 1 {
				return terminal.Usage("%q is not the number of a node; `%s` shows them", run.Args().First(), c.layout().command("node list"))
			}
			return c.asRoot(func(run *cli.Context, s *Setup) error {
				err := do(s, run.Context, number)
				if err == nil && (Node{s.layout, number}).fault() != "" {
					s.progress.say("Node %d %s; `%s` undoes it.", number, after, s.layout.command("node heal %d", number))
				} else if err == nil {
					s.progress.say("Node %d %s.", number, after)
				}
				return err
			})(run)
		},
	}
}

func (s *Setup) nodeNumbers(context.Context) (numbers []string, err error) {
	nodes, err := s.nodes()
	for _, n := range nodes {
		numbers = append(numbers, strconv.Itoa(n.Number))
	}
	return numbers, err
}

// Nodes says how the nodes are.
func (s *Setup) Nodes(ctx context.Context) ([]NodeStatus, error) {
	all, err := s.nodes()
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, noCluster{s.layout}
	}
	known, err := s.knownNodes(ctx)
	if err != nil {
		return nil, err
	}
	list := make([]NodeStatus, len(all))
	for i, n := range all {
		id, err := n.ID()
		if err != nil {
			return nil, err
		}
		hostname, err := n.Hostname()
		if err != nil {
			return nil, err
		}
		list[i] = NodeStatus{Number: n.Number, Hostname: hostname, ID: id, Daemon: n.daemon(), Fault: n.fault(), State: stateText(known[id].State)}
	}
	return list, nil
}

// AddNode adds one node to the cluster that runs.
func (s *Setup) AddNode(ctx context.Context) (number int, err error) {
	unlock, err := s.lockCluster(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	before, err := s.nodes()
	if err != nil {
		return 0, err
	}
	if len(before) == 0 {
		return 0, noCluster{s.layout}
	}
	number, s.config.Nodes = freeNumber(before), len(before)+1
	if s.config.Nodes > MaxNodes {
		return 0, terminal.Usage("there are %d nodes, which is the limit for one machine; remove one with `%s`", MaxNodes, s.layout.command("node remove %d", MaxNodes))
	}
	if err := s.keepSettings(); err != nil {
		return 0, err
	}
	if err := s.guardMemoryStore(ctx, true); err != nil {
		return 0, err
	}
	return number, s.steps(ctx, []step{
		{fmt.Sprintf("cluster file of node %d", number), s.makeFiles},
		{"daemons", s.startDaemons},
		{"it joins and is ready", s.joinNodes},
	})
}
