package cli

import (
	"context"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// serviceWait holds the flags of commands that can wait for services. It has no time-out by
// default, because an update has deadlines of its own, and its length depends on the count.
type serviceWait waitFlags

func (w *serviceWait) flags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "wait", Destination: &w.wait, Usage: "show progress until it is done; fail if it fails"},
		w.limit(),
	}
}

func (w *serviceWait) limit() cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Destination: &w.timeout, DefaultText: "while it advances", Usage: "longest `TIME` to wait"}
}

// until waits if that was asked for, and prints progress to log.
func (w serviceWait) until(ctx context.Context, c *client.Client, log io.Writer, goals []client.ServiceGoal) ([]api.Service, error) {
	if !w.wait {
		return nil, nil
	}
	if w.timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	return deploy.WaitServices(ctx, c, goals, display.Events(log))
}
