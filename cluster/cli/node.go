package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var nodes = declare(nouns.Nodes, noun{
	example:     "node-1",
	operator:    true,
	listUsage:   "List the nodes (operator)",
	removeUsage: "Delete disconnected nodes that have no instances (operator)",
})

func (s *session) listNodes() *cli.Command {
	var compute, network bool
	var labels []string
	source := func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) ([]any, error) {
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
		all, err := c.Nodes(ctx, role, labels...)
		return nouns.Items(all), err
	}
	command := nodes.listOf(s, source,
		&cli.BoolFlag{Name: "compute-nodes", Destination: &compute, Usage: "only those that run instances"},
		&cli.BoolFlag{Name: "network-nodes", Destination: &network, Usage: "only those that run CNCIs"},
		terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "only nodes with the label `KEY=VALUE`; may be repeated"}, &labels))
	command.UsageText += " --compute-nodes --label zone=a"
	return command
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
	names, _ := c.Names(ctx, unique(lists.Map(own, func(i api.Instance) string { return i.Node }))) // older controllers have none
	for id, name := range names {
		if strings.EqualFold(name, ref) {
			return id, nil
		}
	}
	return "", fmt.Errorf("none of your instances is on a node named %q, and you cannot look up other nodes: %w", ref, err)
}
