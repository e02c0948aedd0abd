package remote

import (
	"context"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// FollowLinkFlag is -L of cp.
func FollowLinkFlag(into *bool) cli.Flag {
	return &cli.BoolFlag{Name: "follow-link", Aliases: []string{"L"}, Destination: into, Usage: "if the source is a symbolic link, copy its target"}
}

// Copy copies args[0] to args[1]. It also returns the instance that one of them names.
func Copy(ctx context.Context, c *client.Client, args []string, follow bool, streams terminal.Streams) (instance string, err error) {
	from, source := SplitPath(args[0], runtime.GOOS)
	to, destination := SplitPath(args[1], runtime.GOOS)
	switch {
	case from == "" && to == "":
		return "", terminal.Usage("the source or the destination must be INSTANCE:PATH")
	case from != "" && to != "":
		return "", terminal.Usage("cannot copy between two instances; use `ciao cp A:PATH - | ciao cp - B:DIRECTORY`")
	case source == "" || destination == "":
		return "", terminal.Usage("a path is empty; write INSTANCE:/ for the root directory, or . for the current one")
	case from != "":
		files := client.Copy{Path: source, FollowLink: follow, Warnings: streams.Err}
		return from, localcopy.Download(ctx, c, from, files, destination, streams)
	}
	files := client.Copy{Path: destination, FollowLink: follow, Extract: source == "-", Warnings: streams.Err}
	return to, localcopy.Upload(ctx, c, source, to, files, streams)
}

// SplitPath splits INSTANCE:PATH. The instance is empty for a local path: one with a separator
// before its first colon, or on Windows with a drive letter.
func SplitPath(arg, system string) (instance, path string) {
	instance, path, found := strings.Cut(arg, ":")
	if !found || instance == "" || instance[0] == '.' || strings.ContainsAny(instance, `/\`) || system == "windows" && len(instance) == 1 {
		return "", arg
	}
	return instance, path
}
