package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) evacuate() *cli.Command {
	var lost, discard, restore, withData bool
	var options cluster.MoveOptions
	var wait waitFlags
	lengthen := func(run *cli.Context, on bool) error {
		if on && !run.IsSet("timeout") {
			wait.timeout = 24 * time.Hour
		}
		return nil
	}
	return s.output.For(&cli.Command{
		Name: "evacuate", ArgsUsage: "NODE…", Usage: "Move instances off a node, and with --with-data its data too; `ciao uncordon` ends it (operator)",
		UsageText: "  ciao evacuate node-1 --wait\n  ciao evacuate node-1 --with-data --bandwidth 50MiB --wait", BashComplete: s.completeAll(nodes),
		Flags: append(wait.flags(),
			&cli.BoolFlag{Name: "with-data", Destination: &withData, Usage: "also move local disks, volumes and snapshots; --timeout is then 24h", Action: lengthen},
			bandwidthFlag(&options.Bandwidth), maxPauseFlag(&options.MaxPause),
			&cli.BoolFlag{Name: "discard-data", Destination: &discard, Usage: "also move VMs and containers with local data, and delete that data"},
			&cli.BoolFlag{Name: "lost", Destination: &lost, Usage: "mark a disconnected node and its data as lost; restart its instances"},
			&cli.BoolFlag{Name: "restore", Destination: &restore, Usage: "with --lost: roll its data back to the latest backups, on other nodes"}),
		Action: s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			switch {
			case restore && !lost:
				return terminal.Usage("--restore rolls the data of a lost node back to its backups, so it needs --lost")
			case withData && (discard || lost):
				return terminal.Usage("--with-data keeps the data that --discard-data and --lost give up; use one of them")
			case !withData && options != cluster.MoveOptions{}:
				return terminal.Usage("--bandwidth and --max-pause apply to moves, so they need --with-data")
			}
			var stay error
			empty := func(c *client.Client, ctx context.Context, name string) (node api.Node, err error) {
				switch {
				case withData:
					node, err = c.EvacuateNodeWithData(ctx, name, options)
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
					node = c.AwaitMaintenance(ctx, node)
				}
				if stay = also(stay, nouns.Staying(node)); node.DiscardData {
					display.Tell(streams.Err, "to undo: `ciao uncordon %s`, and then each tenant's `ciao undelete instance NAME --replace`", name)
				}
				return node, err
			}
			return each(ctx, c, nodes, args, (*client.Client).Node, empty, func(emptied []api.Node) error {
				if stay != nil && wait.wait {
					return stay
				} else if stay != nil {
					fmt.Fprintln(streams.Err, terminal.Printable(s.names.error(ctx, stay, nil).Error()))
				}
				return terminal.ShowAll(streams.Out, s.output, emptied, detailsOf(nouns.Nodes))
			})
		}),
	})
}

// recovered prints the restores of a lost node's data, and with --wait waits for them.
func (w *waitFlags) recovered(ctx context.Context, c *client.Client, streams terminal.Streams, node api.Node) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	line := display.NewProgress(streams.Err)
	defer line.End()
	return c.FollowRecovery(ctx, node, w.wait, func(r api.Restore) {
		display.Tell(streams.Err, "restoring %s from %s, which is %s old", r.Target, r.From, nouns.Age(r.Taken))
		warnOf(streams, r)
	}, showCopy(line))
}

// restore is a command and not an alias, so that shells keep completing it.
func (s *session) restore() *cli.Command {
	command := s.uncordon()
	command.Name, command.UsageText = "restore", "  ciao restore node-1"
	command.Usage = "The former name of `ciao uncordon`; it restores no data (operator)"
	uncordon := command.Action
	command.Action = func(run *cli.Context) error {
		err := uncordon(run)
		if errors.Is(err, cluster.ErrNotFound) || errors.Is(err, cluster.ErrPermission) {
			return also(err, errors.New("this command returns nodes to service; to restore data, use `ciao rollback volume` or `ciao rollback instance`"))
		}
		return err
	}
	return command
}

func (s *session) uncordon() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "uncordon", ArgsUsage: "NODE…", Usage: "Return evacuated nodes to service (operator)",
		UsageText: "  ciao uncordon node-1", BashComplete: s.completeAll(nodes),
		Action: s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			restore := func(c *client.Client, ctx context.Context, name string) (api.Node, error) {
				node, err := c.RestoreNode(ctx, name)
				if err != nil {
					return node, err
				}
				return c.AwaitMaintenance(ctx, node), nil
			}
			return each(ctx, c, nodes, args, (*client.Client).Node, restore, showing(s, streams, detailsOf(nouns.Nodes)))
		}),
	})
}

func (w *waitFlags) untilEmpty(ctx context.Context, c *client.Client, streams terminal.Streams, id string) (api.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	line := display.NewProgress(streams.Err)
	defer line.End()
	return c.AwaitEmpty(ctx, id, func(node api.Node) {
		if line.Due() {
			line.Draw("%.79s", terminal.Printable(nouns.Emptying(node)))
		}
	})
}
