package cli

import (
	"context"
	"runtime"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) cp() *cli.Command {
	var follow bool
	return &cli.Command{
		Name: "cp", ArgsUsage: "SOURCE DESTINATION", Usage: "Copy files to or from a container or process, or from a snapshot or backup",
		UsageText: `  ciao cp shop.conf web-1:/etc/
  ciao cp db:/var/log ./logs
  ciao cp backup/db-20270101-030000:/data/orders.csv .
  tar c -C site . | ciao cp - web-1:/srv`,
		Description: `One of the two is INSTANCE:PATH, and the other is a local path, or - for a tar archive on standard
input or output. The source is copied into the destination if that is a directory, and otherwise
gets its name. DIRECTORY/. copies a directory's content. Files that are copied into an instance
belong to its user. Write ./NAME for a local file with a colon in its name.

The source can also be snapshot/NAME:PATH or backup/NAME:PATH, with any of these destinations. In
a container, those files keep their owners.`,
		BashComplete: s.completeRemotePath,
		Flags: []cli.Flag{
			remote.FollowLinkFlag(&follow),
			&cli.BoolFlag{Name: "recursive", Aliases: []string{"r", "R"}, Hidden: true}, // as cp and scp need it
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			for n, arg := range args {
				if name, path := remote.SplitPath(arg, runtime.GOOS); name != "" {
					args[n] = s.instanceFor(ctx, c, name) + ":" + path
				}
			}
			if readsStored(args[0], args[1]) {
				return copyStored(ctx, c, args, follow, streams)
			}
			instance, err := remote.Copy(ctx, c, args, follow, streams)
			return instances.hint(ctx, c, instance, err)
		}),
	}
}

func (s *session) completeRemotePath(run *cli.Context) {
	s.offer(run, remotePaths{}, nil)
}

// remotePaths complete the part of INSTANCE:PATH before the path.
type remotePaths struct{ targets }

func (r remotePaths) names(ctx context.Context, c *client.Client) ([]string, error) {
	names, err := r.targets.names(ctx, c)
	return lists.Map(names, func(name string) string { return name + ":/" }), err
}
