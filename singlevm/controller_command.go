package singlevm

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *commands) controller() *cli.Command {
	return &cli.Command{
		Name:      "controller",
		Usage:     "Stop and start the controller, for example to restore a backup",
		UsageText: "  singlevm controller stop",
		Subcommands: []*cli.Command{
			c.setController("stop", "Stop all controllers, or node N's; instances keep running, but a store in memory is lost"),
			c.setController("start", "Start all controllers, or node N's, and wait until they answer"),
		},
	}
}

func (c *commands) setController(verb, usage string) *cli.Command {
	return &cli.Command{
		Name:      verb,
		ArgsUsage: "[N]",
		Usage:     usage,
		UsageText: "  singlevm controller " + verb,
		Action: func(run *cli.Context) error {
			number, err := strconv.Atoi(run.Args().First())
			if run.Args().Present() && (err != nil || number < 1) {
				return terminal.Usage("%q is not the number of a node; `%s` shows them", run.Args().First(), c.layout().command("node list"))
			}
			return c.asRoot(func(run *cli.Context, s *Setup) error { return s.SetControllers(run.Context, number, verb == "start") })(run)
		},
	}
}

// SetControllers stops or starts the controller of a node, or those of all nodes if number is zero.
func (s *Setup) SetControllers(ctx context.Context, number int, running bool) error {
	unlock, err := s.lockCluster(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	nodes := slices.DeleteFunc(s.layout.controllers(), func(n Node) bool {
		return number != 0 && n.Number != number || n.fault() == stopped && n.replicated()
	})
	if len(nodes) == 0 {
		return fmt.Errorf("%w: there is no such controller, or its node is stopped; see `%s` and `%s`", cluster.ErrNotFound,
			s.layout.command("status"), s.layout.command("node list"))
	}
	for _, n := range nodes {
		if err := s.supervisor.SetRunning(ctx, n.named("controller"), running); err != nil {
			return err
		}
	}
	if !running {
		return nil
	}
	for _, n := range nodes {
		if err := n.member().AwaitController(ctx, s.supervisor); err != nil {
			return err
		}
	}
	if !s.inMemory() {
		return nil
	}
	return s.makeTenants(ctx)
}
