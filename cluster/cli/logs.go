package cli

import (
	"context"
	"errors"
	"io"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) logs() *cli.Command {
	logs := client.Logs{}
	return &cli.Command{
		Name: "logs", ArgsUsage: "INSTANCE…", Usage: "Print the logs of instances; with several, each line has a name",
		UsageText: "  ciao logs web-1 --tail 20\n  ciao logs -f web-1 web-2", BashComplete: s.completeAll(instances),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &logs.Follow, Usage: "keep printing new output until they exit, or until Ctrl-C"},
			&cli.IntFlag{Name: "tail", Aliases: []string{"n"}, Value: -1, Destination: &logs.Tail, Usage: "only the last `LINES`, or all"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (err error) {
			if args = unique(args); len(args) == 1 {
				err = instances.hint(ctx, c, args[0], c.Logs(ctx, args[0], logs, streams.Out))
			} else {
				err = logsOfSeveral(ctx, c, args, logs, streams.Out)
			}
			if logs.Follow && errors.Is(err, context.Canceled) {
				return terminal.Silent(err) // Ctrl-C is how it ends
			}
			return err
		}),
	}
}

// logsOfSeveral prints one log after the other, or follows all at the same time.
func logsOfSeveral(ctx context.Context, c *client.Client, names []string, logs client.Logs, out io.Writer) error {
	there, problem := found(ctx, c, instances, names, (*client.Client).Instance)
	if problem != nil {
		return problem
	}
	writers := terminal.Labelled(out, namesOf(there, func(i api.Instance) string { return i.Name }))
	reading, ctx := errgroup.WithContext(ctx)
	if !logs.Follow {
		reading.SetLimit(1)
	}
	for i, instance := range there {
		reading.Go(func() error { return also(c.Logs(ctx, instance.ID, logs, writers[i]), writers[i].Close()) })
	}
	return reading.Wait()
}
