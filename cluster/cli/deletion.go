package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var deletions = declare(nouns.Deletions, noun{
	example:     "data",
	listUsage:   "List deleted data that can be undeleted",
	removeUsage: "Erase deleted data now",
})

// purgeFlag is read when the command connects.
func (s *session) purgeFlag() cli.Flag {
	return &cli.BoolFlag{Name: "purge", Destination: &s.purge, Usage: "erase the data at once, so that it cannot be undeleted"}
}

func (s *session) deleteVolume() *cli.Command {
	command := volumes.deleteCommand(s)
	command.Flags = append(command.Flags, s.purgeFlag())
	return command
}

// deletedOf lists the deletions of volumes or instances.
func deletedOf(word string) *noun {
	n := nouns.Deletions
	n.List = func(c *client.Client, ctx context.Context) ([]api.Deletion, error) {
		all, err := c.Deletions(ctx)
		return slices.DeleteFunc(all, func(d api.Deletion) bool { return d.Type != word }), err
	}
	return declare(n, *deletions)
}

// withDeleted adds --deleted to the command that lists volumes, instances or backups.
func withDeleted(n *noun, command func(*session) *cli.Command) func(*session) *cli.Command {
	return func(s *session) *cli.Command {
		list := command(s)
		list.Flags = append(list.Flags, &cli.BoolFlag{Name: "deleted", Usage: "list the deleted ones that can be undeleted"})
		present := list.Action
		list.Action = func(run *cli.Context) error {
			if !run.Bool("deleted") {
				return present(run)
			}
			if run.Args().Present() || slices.ContainsFunc([]string{"state", "node", "label", "watch"}, run.IsSet) {
				return terminal.Usage("with --deleted, select by --search only; `ciao list %s` can --watch", n.Plural)
			}
			query := client.Query{Search: run.String("search"), Sort: run.String("sort"), Limit: run.Int("limit"), Offset: run.Int("offset")}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				items, err := n.List(c, ctx)
				if err == nil {
					items, _, err = n.Select(ctx, c, items, query)
				}
				if err != nil {
					return err
				}
				return terminal.List(streams.Out, s.output, items, n.withTenant(n.ListColumns(), items))
			})(run)
		}
		return list
	}
}

func (s *session) undelete() *cli.Command {
	return &cli.Command{
		Name: "undelete", Usage: "Bring back deleted volumes, instances and backups",
		UsageText:   "  ciao undelete volume data\n  ciao undelete instance db --as db-old",
		Subcommands: []*cli.Command{undeleteCommand(s, volumes), undeleteCommand(s, instances), s.undeleteBackup()},
	}
}

func undeleteCommand(s *session, n *noun) *cli.Command {
	var request api.Undelete
	wait := waitFlags{timeout: 5 * time.Minute}
	word := n.Singular()
	return s.output.For(&cli.Command{
		Name: word, Aliases: []string{n.Plural}, ArgsUsage: strings.ToUpper(word) + "…", Usage: "Bring back deleted " + n.Plural + " with their data",
		UsageText:    "  ciao undelete " + word + " " + n.example,
		Description:  "It takes the newest deletion of each name, or an id from `ciao list " + n.Plural + " --deleted`,\nand returns when the data is back.",
		BashComplete: s.completeAll(deletedOf(word)),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "wait", Destination: &wait.wait, Usage: "also wait until the instances with the data are ready"},
			&cli.StringFlag{Name: "as", Destination: &request.As, Action: terminal.NotEmpty("as"), Usage: "give it this `NAME`"},
			&cli.BoolFlag{Name: "replace", Destination: &request.Replace, Usage: "take the place of the one that has its name now"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			if request.As != "" && len(args) > 1 {
				return terminal.Usage("--as needs a single %s", word)
			}
			var back []any
			_, problem := found(ctx, c, deletedOf(word), args, func(c *client.Client, ctx context.Context, ref string) (api.Undeleted, error) {
				result, err := c.UndeleteAndWait(ctx, word, ref, request)
				for _, warning := range result.Warnings {
					display.Note(streams.Err, warning)
				}
				if err != nil || result.ID == "" {
					return result, err
				}
				if wait.wait && result.Restore != "" {
					r, err := c.Restore(ctx, result.Restore)
					if err == nil {
						err = wait.resumed(ctx, c, streams, r)
					}
					if err != nil {
						return result, err
					}
				}
				item, err := n.Get(c, ctx, result.ID)
				if err == nil {
					back = append(back, item)
				}
				return result, err
			})
			if len(back) == 0 && (problem != nil || s.output.Format == "table") {
				return problem
			}
			return also(terminal.List(streams.Out, s.output, back, n.ListColumns()), problem)
		}),
	})
}

// commandLine returns "ciao" with the global flags that select the current cluster and tenant.
func (s *session) commandLine() string {
	words := []string{"ciao"}
	for _, flag := range [][2]string{
		{"--context", s.config.Context}, {"--controller", s.config.Controller}, {"--cert", s.config.Certificate}, {"--ca-cert", s.config.CA}, {"--tenant", s.config.Tenant},
	} {
		if flag[1] != "" {
			words = append(words, flag[0], flag[1])
		}
	}
	if s.config.Admin {
		words = append(words, "--admin")
	}
	return nouns.Quoted(words)
}
