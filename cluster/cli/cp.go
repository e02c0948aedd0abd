package cli

import (
	"context"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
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
			followLinkFlag(&follow),
			&cli.BoolFlag{Name: "recursive", Aliases: []string{"r", "R"}, Hidden: true}, // as cp and scp need it
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			for n, arg := range args {
				if name, path := splitRemote(arg, runtime.GOOS); name != "" {
					args[n] = s.instanceFor(ctx, c, name) + ":" + path
				}
			}
			if readsStored(args[0], args[1]) {
				return copyStored(ctx, c, args, follow, streams)
			}
			return copyFiles(ctx, c, args, follow, streams)
		}),
	}
}

func followLinkFlag(into *bool) cli.Flag {
	return &cli.BoolFlag{Name: "follow-link", Aliases: []string{"L"}, Destination: into, Usage: "if the source is a symbolic link, copy its target"}
}

// copyFiles copies args[0] to args[1].
func copyFiles(ctx context.Context, c *client.Client, args []string, follow bool, streams terminal.Streams) error {
	from, source := splitRemote(args[0], runtime.GOOS)
	to, destination := splitRemote(args[1], runtime.GOOS)
	switch {
	case from == "" && to == "":
		return terminal.Usage("the source or the destination must be INSTANCE:PATH")
	case from != "" && to != "":
		return terminal.Usage("cannot copy between two instances; use `ciao cp A:PATH - | ciao cp - B:DIRECTORY`")
	case source == "" || destination == "":
		return terminal.Usage("a path is empty; write INSTANCE:/ for the root directory, or . for the current one")
	case from != "":
		files := client.Copy{Path: source, FollowLink: follow, Warnings: streams.Err}
		return instances.hint(ctx, c, from, localcopy.Download(ctx, c, from, files, destination, streams))
	}
	files := client.Copy{Path: destination, FollowLink: follow, Extract: source == "-", Warnings: streams.Err}
	return instances.hint(ctx, c, to, localcopy.Upload(ctx, c, source, to, files, streams))
}

// splitRemote splits INSTANCE:PATH. The instance is empty for a local path: one with a separator
// before its first colon, or on Windows with a drive letter.
func splitRemote(arg, system string) (instance, path string) {
	instance, path, found := strings.Cut(arg, ":")
	if !found || instance == "" || instance[0] == '.' || strings.ContainsAny(instance, `/\`) || system == "windows" && len(instance) == 1 {
		return "", arg
	}
	return instance, path
}

func (s *session) completeRemotePath(run *cli.Context) {
	s.offer(run, remotePaths{}, nil)
}

// remotePaths complete the part of INSTANCE:PATH before the path.
type remotePaths struct{ targets }

func (r remotePaths) names(ctx context.Context, c *client.Client) ([]string, error) {
	names, err := r.targets.names(ctx, c)
	return namesOf(names, func(name string) string { return name + ":/" }), err
}
