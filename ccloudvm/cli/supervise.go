package cli

import (
	"context"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// supervise is the process that stays with a running instance.
func (c *command) supervise() *cli.Command {
	return &cli.Command{
		Name: "supervise", ArgsUsage: "NAME", Usage: "Supervise an instance until it stops", Hidden: true,
		Flags: []cli.Flag{&cli.StringFlag{Name: "id", Usage: "`ID` of this run of the instance"}},
		Action: func(run *cli.Context) error {
			layout := state.DefaultLayout(os.Getenv, instance.CallerOfProcess().Home)
			ctx := context.WithoutCancel(run.Context) // the supervisor handles signals itself
			go c.collectWhenAbandoned(ctx, run.Args().First())
			return supervisor.Run(ctx, layout, prober(layout), run.Args().First(), run.String("id"), c.log())
		},
	}
}
