package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var snapshots = declare(nouns.Snapshots, noun{
	example:     "before-upgrade",
	listUsage:   "List the tenant's snapshots",
	removeUsage: "Delete snapshots for good",
})

var restores = declare(nouns.Restores, noun{
	example:   "ID",
	listUsage: "List unfinished and recent restores of data",
})

// longFlags are the flags of a command that copies data.
func (w *waitFlags) longFlags() []cli.Flag {
	return []cli.Flag{w.flags()[0], w.limit(24*time.Hour, "longest `TIME` to wait")}
}

// showCopy returns a function that shows why a copy waits, or its progress. A reason that does not
// fit on the progress line is also printed in full, so that its remedy is not cut off.
func showCopy(p *display.Progress) func(reason string, step cluster.CopyProgress) {
	const width = 79
	return func(reason string, step cluster.CopyProgress) {
		if len(reason) > width {
			p.Announce("note", reason)
		}
		if p.Visible() {
			p.Draw("%.*s", width, terminal.Printable(cmp.Or(reason, nouns.ProgressText(step), "waiting")))
		}
	}
}

func (s *session) createSnapshot() *cli.Command {
	var request api.CreateSnapshot
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "snapshot", ArgsUsage: "[NAME]", Usage: "Copy the data of an instance or a volume at one instant",
		UsageText: "  ciao create snapshot before-upgrade --instance db --wait\n  ciao create snapshot --volume data",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "instance", Destination: &request.Instance, Usage: "copy the volumes, root disk and VOLUME data of this `INSTANCE`"},
			&cli.StringFlag{Name: "volume", Destination: &request.Volume, Usage: "copy this `VOLUME`"},
		}, wait.longFlags()...),
		Action: shown(s, user, detailsOf(nouns.Snapshots), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Snapshot, error) {
			if request.Name = strings.Join(args, ""); (request.Instance == "") == (request.Volume == "") {
				return api.Snapshot{}, terminal.Usage("give either --instance or --volume")
			}
			line := display.NewProgress(streams.Err)
			defer line.End()
			created, err := c.CreateSnapshot(ctx, request)
			if err != nil && request.Instance != "" {
				return created, instances.hint(ctx, c, request.Instance, err)
			}
			return settled(ctx, wait, created, volumes.hint(ctx, c, request.Volume, err), func(ctx context.Context) (api.Snapshot, error) {
				return c.AwaitSnapshot(ctx, created, showCopy(line))
			})
		}),
	})
}

// rollbackData returns the command that rolls back an instance or a volume.
func (s *session) rollbackData(of *noun, example string, begin func(*client.Client, context.Context, string, api.Rollback) (api.Restore, error)) *cli.Command {
	var request api.Rollback
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: of.Singular(), ArgsUsage: strings.ToUpper(of.Singular()), Usage: "Replace the " + of.Singular() + "'s data by that of a snapshot or backup",
		UsageText:    fmt.Sprintf("  ciao rollback %s %s --to before-upgrade --wait", of.Singular(), example),
		Description:  "Instances with the data stop meanwhile. The replaced data becomes the snapshot before-rollback-TIME.",
		BashComplete: s.complete(of),
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "to", Destination: &request.To, Usage: "`SNAPSHOT`, backup, or latest for the newest of both"},
			&cli.BoolFlag{Name: "discard", Destination: &request.Discard, Usage: "keep no snapshot of the replaced data"},
			&cli.BoolFlag{Name: "retry", Destination: &request.Retry, Usage: "repeat a restore that has failed"},
		}, wait.longFlags()...),
		Action: shown(s, user, detailsOf(nouns.Restores), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Restore, error) {
			if (request.To != "") == request.Retry {
				return api.Restore{}, terminal.Usage("give either --to with a snapshot, a backup or latest, or --retry")
			}
			begun, err := begin(c, ctx, args[0], request)
			if problem, ok := errors.AsType[*api.Problem](err); ok && errors.Is(err, cluster.ErrNotFound) && problem.Kind == of.Singular() {
				// Suggest no similar name: the user might roll back the wrong data.
				return begun, fmt.Errorf("%w; if it was deleted, use `ciao undelete %s` or `ciao create %[2]s --from`", err, of.Singular())
			} else if err != nil {
				return begun, of.hint(ctx, c, args[0], err)
			}
			return wait.restored(ctx, c, streams, begun.ID)
		}),
	})
}

func warnOf(streams terminal.Streams, r api.Restore) {
	for _, warning := range r.Warnings {
		display.Tell(streams.Err, "warning: %s", terminal.Printable(warning))
	}
}

// restored prints the warnings of a restore. With --wait, it also waits for the restore and its
// instances.
func (w *waitFlags) restored(ctx context.Context, c *client.Client, streams terminal.Streams, id string) (api.Restore, error) {
	r, err := c.Restore(ctx, id)
	r, err = settled(ctx, *w, r, err, func(ctx context.Context) (api.Restore, error) {
		line := display.NewProgress(streams.Err)
		defer line.End()
		return c.AwaitRestore(ctx, id, showCopy(line))
	})
	warnOf(streams, r)
	if err != nil || !w.wait {
		return r, err
	}
	return r, w.resumed(ctx, c, streams, r)
}

// resumed waits for the instances of a finished restore.
func (w *waitFlags) resumed(ctx context.Context, c *client.Client, streams terminal.Streams, r api.Restore) error {
	starting, err := c.RestoredInstances(ctx, r)
	if err == nil {
		_, err = (&waitFlags{true, min(w.timeout, 5*time.Minute)}).until(ctx, c, streams, "active", starting, client.Resumed)
	}
	return cluster.Wrap(err, "the data is restored")
}
