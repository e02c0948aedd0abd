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
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var nodes = noun[api.Node]{
	plural:   "nodes",
	example:  "node-1",
	operator: true,
	name:     func(n api.Node) string { return n.Hostname },
	columns:  "hostname, state, roles, kinds, labels, running, vcpus, memory, disk, load, underlay, seen, id, storages, not reached, reason",
	values: map[string]func(api.Node) string{
		"running": func(n api.Node) string { return fmt.Sprintf("%d/%d", n.Running, n.Instances) },
		"vcpus":   func(n api.Node) string { return allocated(n.VCPUsAllocated, n.VCPUsLimit, n.VCPUs, "") },
		"memory": func(n api.Node) string {
			return allocated(float64(n.MemoryMiBAllocated), float64(n.MemoryMiBLimit), float64(n.MemoryMiB), " MiB")
		},
		"disk": func(n api.Node) string {
			return allocated(float64(n.DiskMiBAllocated), float64(n.DiskMiBLimit), float64(n.DiskMiB), " MiB")
		},
		"load":        func(n api.Node) string { return load(n.Load) },
		"seen":        func(n api.Node) string { return age(n.Seen) },
		"not reached": func(n api.Node) string { return n.Unreached },
	},
	list:        func(c *client.Client, ctx context.Context) ([]api.Node, error) { return c.Nodes(ctx, "") },
	get:         (*client.Client).Node,
	remove:      (*client.Client).DeleteNode,
	removeUsage: "Delete disconnected nodes that have no instances (operator)",
}

// allocated also says how much there really is where another amount may be promised.
func allocated(amount, limit, capacity float64, unit string) string {
	text := terminal.Text(amount) + "/" + terminal.Text(limit) + unit
	if limit != capacity {
		text += " (has " + terminal.Text(capacity) + ")"
	}
	return text
}

func (s *session) listNodes() *cli.Command {
	var compute, network bool
	var labels []string
	return s.output.For(&cli.Command{
		Name: "nodes", Aliases: []string{"node"}, Usage: "List the nodes (operator)", UsageText: "  ciao list nodes --compute-nodes --label zone=a",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "compute-nodes", Destination: &compute, Usage: "only those that run instances"},
			&cli.BoolFlag{Name: "network-nodes", Destination: &network, Usage: "only those that run CNCIs"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "only nodes with the label `KEY=VALUE`; may be repeated"}, &labels),
		},
		Action: listed(s, operator, nodes.listColumns(), func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) ([]api.Node, error) {
			noteSelectors(streams.Err, labels)
			role := ""
			switch {
			case compute && network:
				return nil, terminal.Usage("use --compute-nodes or --network-nodes, not both")
			case compute:
				role = string(cluster.Compute)
			case network:
				role = string(cluster.Network)
			}
			items, err := c.Nodes(ctx, role, labels...)
			slices.SortStableFunc(items, byName(func(n api.Node) string { return n.Hostname }))
			return items, err
		}),
	})
}

// nodeID returns the id of a node that is given by name or id. A tenant can name the nodes of its
// own instances.
func nodeID(ctx context.Context, c *client.Client, ref string) (string, error) {
	if ref == "" || cluster.ValidID(ref) {
		return ref, nil
	}
	node, err := c.Node(ctx, ref)
	if !errors.Is(err, cluster.ErrPermission) {
		return node.ID, nodes.hint(ctx, c, ref, err)
	}
	own, failure := c.Instances(ctx, client.InstanceFilter{})
	if failure != nil {
		return "", failure
	}
	names, _ := c.Names(ctx, unique(namesOf(own, func(i api.Instance) string { return i.Node }))) // older controllers have none
	for id, name := range names {
		if strings.EqualFold(name, ref) {
			return id, nil
		}
	}
	return "", fmt.Errorf("none of your instances is on a node named %q, and you cannot look up other nodes: %w", ref, err)
}
