package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var sources = declare(nouns.Sources, noun{
	argument:    "PROJECT",
	example:     "shop",
	listUsage:   "List the projects whose files are stored",
	removeUsage: "Forget the stored files of projects; their services stay",
})

func (s *session) source() *cli.Command {
	return &cli.Command{
		Name: "source", ArgsUsage: "PROJECT [FILE]", Usage: "Print the files that a project was deployed from",
		UsageText:    "  ciao source shop\n  ciao source shop compose.yaml > compose.yaml",
		Description:  "Without FILE, it prints all files and variables, each below its name.\nThe values of secrets are not stored.",
		BashComplete: s.completeAll(sources),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			stored, err := c.SourceFiles(ctx, args[0])
			if err != nil {
				return sources.hint(ctx, c, args[0], err)
			}
			return source.Print(streams.Out, stored, args[1:]...)
		}),
	}
}
