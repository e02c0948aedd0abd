package singlevm

import "github.com/urfave/cli/v2"

func (c *commands) controller() *cli.Command {
	return &cli.Command{
		Name:      "controller",
		Usage:     "Stop and start the controller, for example to restore a backup",
		UsageText: "  singlevm controller stop",
		Subcommands: []*cli.Command{
			c.setController("stop", "Stop the controller; instances keep running, but a store in memory is lost"),
			c.setController("start", "Start the controller, and wait until it answers"),
		},
	}
}

func (c *commands) setController(verb, usage string) *cli.Command {
	return &cli.Command{
		Name:      verb,
		Usage:     usage,
		UsageText: "  singlevm controller " + verb,
		Action: c.asRoot(func(run *cli.Context, s *Setup) error {
			first, _, unlock, err := s.lockNode(run.Context, 1)
			if err != nil {
				return err
			}
			defer unlock()
			if err := s.supervisor.SetRunning(run.Context, "controller", verb == "start"); err != nil || verb == "stop" {
				return err
			}
			if err := first.member().AwaitController(run.Context, s.supervisor); err != nil || !s.inMemory() {
				return err
			}
			return s.makeTenants(run.Context)
		}),
	}
}
