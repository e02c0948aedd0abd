package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *session) evacuate() *cli.Command {
	var lost, discard, restore bool
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "evacuate", ArgsUsage: "NODE…", Usage: "Restart instances on other nodes, except those with local data; `ciao restore` ends it (operator)",
		UsageText: "  ciao evacuate node-1 --wait", BashComplete: s.completeAll(nodes),
		Flags: append(wait.flags(),
			&cli.BoolFlag{Name: "discard-data", Destination: &discard, Usage: "also move VMs and containers with local data, and delete that data"},
			&cli.BoolFlag{Name: "lost", Destination: &lost, Usage: "mark a disconnected node and its data as lost; restart its instances"},
			&cli.BoolFlag{Name: "restore", Destination: &restore, Usage: "with --lost: roll its data back to the latest backups, on other nodes"}),
		Action: s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			if restore && !lost {
				return terminal.Usage("--restore rolls the data of a lost node back to its backups, so it needs --lost")
			}
			var stay error
			empty := func(c *client.Client, ctx context.Context, name string) (node api.Node, err error) {
				switch {
				case restore:
					node, err = c.RecoverNode(ctx, name)
				case discard && !lost: // a lost node's data is given up in any case
					node, err = c.EvacuateNodeDiscardingData(ctx, name)
				default:
					node, err = c.EvacuateNode(ctx, name, lost)
				}
				for _, data := range node.Unrestored {
					fmt.Fprintln(streams.Err, "warning: not restored:", terminal.Printable(data))
				}
				if restore && err == nil {
					err = wait.recovered(ctx, c, streams, node)
				}
				switch {
				case err != nil:
					return node, err
				case wait.wait:
					node, err = wait.untilEmpty(ctx, c, streams, node.ID)
				default:
					node = obeying(ctx, c, node)
				}
				if stay = also(stay, staying(node)); node.DiscardData {
					tell(streams.Err, "to undo: `ciao restore %s`, and then each tenant's `ciao undelete instance NAME --replace`", name)
				}
				return node, err
			}
			return each(ctx, c, nodes, args, (*client.Client).Node, empty, func(emptied []api.Node) error {
				if stay != nil && wait.wait {
					return stay
				} else if stay != nil {
					fmt.Fprintln(streams.Err, terminal.Printable(s.names.error(ctx, stay, nil).Error()))
				}
				return terminal.ShowAll(streams.Out, s.output, emptied, nodes.DetailColumns())
			})
		}),
	})
}

// recovered prints the restores of a lost node's data, and with --wait waits for them.
func (w *waitFlags) recovered(ctx context.Context, c *client.Client, streams terminal.Streams, node api.Node) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	line := newProgress(streams.Err)
	defer line.end()
	return c.FollowRecovery(ctx, node, w.wait, func(r api.Restore) {
		tell(streams.Err, "restoring %s from %s, which is %s old", r.Target, r.From, nouns.Age(r.Taken))
		warnOf(streams, r)
	}, line.copying)
}

// maxNamed is how many of those that stay are named in a message.
const maxNamed = 5

// staying says what cannot leave a node, why, and what can be done about it; nil when everything
// can.
func staying(node api.Node) error {
	if len(node.Staying) == 0 {
		return nil
	}
	var named []string
	for _, stay := range node.Staying[:min(maxNamed, len(node.Staying))] {
		named = append(named, fmt.Sprintf("%s of tenant %s stays: %s", stay.Name, stay.Tenant, stay.Reason))
	}
	if more := len(node.Staying) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more stay, which `ciao show node -o json` names", more))
	}
	return fmt.Errorf("node %s: %w: %s; to move those without local data, add or restore a suitable node", node.Hostname, cluster.ErrConflict, strings.Join(named, "; "))
}

func (s *session) restore() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "restore", ArgsUsage: "NODE…", Usage: "Return evacuated nodes to service (operator)",
		UsageText: "  ciao restore node-1", BashComplete: s.completeAll(nodes),
		Action: s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			restore := func(c *client.Client, ctx context.Context, name string) (api.Node, error) {
				node, err := c.RestoreNode(ctx, name)
				if err != nil {
					return node, err
				}
				return obeying(ctx, c, node), nil
			}
			return each(ctx, c, nodes, args, (*client.Client).Node, restore, showing(s, streams, nodes.DetailColumns()))
		}),
	})
}

// obeyIn is how long a node that is connected may take to do as it was told.
const obeyIn = 5 * time.Second

// obeying is the node once it says itself that it is in maintenance, or not any more, as its
// operator wants. One that cannot say so now is as it is.
func obeying(ctx context.Context, c *client.Client, node api.Node) api.Node {
	ctx, cancel := context.WithTimeout(ctx, obeyIn)
	defer cancel()
	for node.State != cluster.NodeMissing && node.Evacuated != (node.State == cluster.NodeMaintenance) {
		if wait.Sleep(ctx, lookAgain) != nil {
			break
		}
		if now, err := c.Node(ctx, node.ID); err == nil {
			node = now
		}
	}
	return node
}

// lookAgain is how often a node is looked at while it empties.
const lookAgain = 100 * time.Millisecond

// untilEmpty waits until nothing is recorded on a node, instances of the cluster itself included,
// but what stays.
func (w *waitFlags) untilEmpty(ctx context.Context, c *client.Client, streams terminal.Streams, id string) (api.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	line := newProgress(streams.Err)
	defer line.end()
	for {
		node, err := c.Node(ctx, id)
		// a controller that restarts is waited for
		if err != nil && ctx.Err() == nil && !errors.Is(err, cluster.ErrUnavailable) {
			return api.Node{}, err
		}
		if err == nil && emptied(node) {
			return node, nil
		}
		if err == nil && line.due() {
			line.draw("waiting for %s to leave %s", plural(node.Instances, "instance"), node.Hostname)
		}
		if wait.Sleep(ctx, lookAgain) != nil {
			return api.Node{}, fmt.Errorf("%w: node %s is not empty yet; see `ciao list events`", cluster.ErrTimeout, id)
		}
	}
}

// emptied says whether nothing more will leave a node for now. What is allocated includes the
// cluster's own instances.
func emptied(node api.Node) bool {
	if len(node.Staying) > 0 {
		return node.State == cluster.NodeMaintenance && node.Instances <= len(node.Staying)
	}
	return node.Instances == 0 && node.VCPUsAllocated == 0 && node.MemoryMiBAllocated == 0
}
