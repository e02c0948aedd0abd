package cli

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var deletedBackups = declare(nouns.DeletedBackups, noun{
	example:     backups.example,
	listUsage:   "List the backups that can be undeleted",
	removeUsage: "Erase deleted backups now",
})

// deleteBackup with --purge also accepts backups that are already deleted.
func (s *session) deleteBackup() *cli.Command {
	n := nouns.Backups
	n.Get = func(c *client.Client, ctx context.Context, ref string) (api.Backup, error) {
		b, err := c.Backup(ctx, ref)
		if s.purge && errors.Is(err, cluster.ErrNotFound) {
			if deleted, missing := c.DeletedBackup(ctx, ref); missing == nil {
				return deleted, nil
			}
		}
		return b, err
	}
	n.Remove = func(c *client.Client, ctx context.Context, ref string) error {
		if b, err := n.Get(c, ctx, ref); err == nil && !b.Deleted.IsZero() {
			return c.PurgeBackup(ctx, ref)
		}
		return c.DeleteBackup(ctx, ref)
	}
	command := declare(n, *backups).deleteCommand(s)
	command.Flags = append(command.Flags, s.purgeFlag())
	return command
}

func (s *session) undeleteBackup() *cli.Command {
	n := deletedBackups
	command := backups.withNames(s, "undelete", "Bring back deleted or expired backups", s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		return each(ctx, c, n, args, nouns.DeletedBackups.Get, (*client.Client).UndeleteBackup, func(back []api.Backup) error {
			return terminal.List(streams.Out, s.output, back, columnsOf(nouns.Backups))
		})
	}))
	command.Description = "It takes names from `ciao list backups --deleted`. They do not expire again for seven days."
	command.Flags, command.BashComplete = terminal.IgnoredFlags("wait"), s.completeAll(n)
	return s.output.For(command)
}
