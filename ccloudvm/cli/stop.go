package cli

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) stop() *cli.Command {
	which := several{among: append([]ccloudvm.State{ccloudvm.StateSuspended}, awake...)}
	var limit time.Duration
	return &cli.Command{
		Name: "stop", ArgsUsage: "[NAME…]", Usage: "Shut instances down, by force if they time out", Category: power,
		UsageText: "  ccloudvm stop vm1 --timeout 1m\n  ccloudvm stop --all", BashComplete: c.completeInstance,
		Description: "A suspended instance is resumed first, so that it shuts down cleanly.",
		Flags:       []cli.Flag{which.flag(), shutdownFlag(&limit)},
		Action: c.onEach(&which, func(run *cli.Context, m *instance.Manager, name string) error {
			return c.shutDown(run.Context, m, name, run.IsSet("timeout"), limit)
		}),
	}
}

func shutdownFlag(limit *time.Duration) cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Destination: limit, Usage: "wait at most `TIME` for the guest to shut down, such as 1m"}
}

// shutDown stops an instance within limit if that is set, and otherwise within the default.
func (c *command) shutDown(ctx context.Context, m *instance.Manager, name string, set bool, limit time.Duration) error {
	switch {
	case !set:
		limit = m.StopLimit(name)
	case limit < time.Second:
		return terminal.Usage("--timeout must be at least 1s; `ccloudvm quit` ends an instance at once")
	}
	c.say("%s: the guest has %v to shut down", name, limit)
	how, err := m.Stop(ctx, name, limit)
	if err == nil {
		c.say("%s: %s", name, how)
	}
	return err
}
