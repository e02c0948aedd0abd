package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

// settleLimit bounds the wait for the nodes, which ends by itself after their grace period.
const settleLimit = 15 * time.Minute

var settledColumns = terminal.Columns[api.SettledData]("kind, name, tenant, node, outcome, reason", nil)

func (s *session) settleStore() *cli.Command {
	var dryRun bool
	return &cli.Command{
		Name: "settle", Usage: "After a restore, adopt the nodes' newer volumes, and remove their unknown instances",
		UsageText: "  ciao store settle --dry-run\n  ciao store settle",
		Flags:     []cli.Flag{&cli.BoolFlag{Name: "dry-run", Destination: &dryRun, Usage: "only say what it would do"}},
		Action: s.operator(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			plan, err := awaitSettlement(ctx, c, streams.Err)
			switch {
			case errors.Is(err, cluster.ErrNotFound) && dryRun:
				return fmt.Errorf("%w: the controller is too old for --dry-run; upgrade it first, because it would delete unknown volumes", cluster.ErrInvalid)
			case errors.Is(err, cluster.ErrNotFound):
				return c.SettleStore(ctx)
			case err == nil && !dryRun:
				err = c.SettleStore(ctx)
			}
			if err != nil {
				return err
			}
			return showSettlement(streams.Out, plan, dryRun)
		}),
	}
}

// awaitSettlement returns the settlement once the controller knows what the nodes have.
func awaitSettlement(ctx context.Context, c *client.Client, progress io.Writer) (api.Settlement, error) {
	told, deadline := "", time.Now().Add(settleLimit)
	for {
		plan, err := c.Settlement(ctx)
		switch {
		case err != nil, plan.Waiting == "":
			return plan, err
		case time.Now().After(deadline):
			return plan, fmt.Errorf("%w: %s; see `ciao list nodes`, and try again", cluster.ErrTimeout, plan.Waiting)
		case plan.Waiting != told:
			told = plan.Waiting
			display.Tell(progress, "waiting, because %s", terminal.Printable(told))
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return plan, err
		}
	}
}

func showSettlement(out io.Writer, plan api.Settlement, dryRun bool) error {
	say := func(format string, arguments ...any) {
		fmt.Fprintln(out, terminal.Printable(fmt.Sprintf(format, arguments...)))
	}
	if len(plan.Data) == 0 {
		say("The store knows everything that the connected nodes have.")
	} else if err := terminal.List(out, terminal.Output{Format: "table"}, plan.Data, settledColumns); err != nil {
		return err
	}
	if slices.ContainsFunc(plan.Data, func(d api.SettledData) bool { return d.Outcome != api.SettledDeleted }) {
		say("Deploy a project again to run it on its adopted volumes. Kept data stays for 30 days, and `ciao status --admin` says how to get it back.")
	}
	if len(plan.Silent) > 0 {
		say("Not connected: %s. The same rules apply to their data when they return. Until then, do not deploy a project that the backup lacks: if its data is there, it would start empty.", strings.Join(plan.Silent, ", "))
	}
	if len(plan.InForce) > 0 {
		say("These are in force as they were at the time of the backup. Repeat any later deletions and changes:")
	}
	for _, access := range plan.InForce {
		owner := "the cluster"
		if access.Tenant != "" {
			owner = "tenant " + access.Tenant
		}
		say("  %s of %s: %s", access.Kind, owner, strings.Join(access.Names, ", "))
	}
	if dryRun {
		say("Nothing was changed. Run `ciao store settle` to go ahead.")
	} else {
		say("The store is settled.")
	}
	return nil
}
