package composecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// projectRollback has the flags of compose rollback.
type projectRollback struct {
	source.Options
	to             uint64
	list, dry, yes bool
}

func (m *composer) rollBack() *cli.Command {
	var o projectRollback
	return &cli.Command{
		Name: "rollback", Usage: "Return the project's services and routes to an earlier version",
		UsageText: "  ciao compose rollback\n  ciao compose -p shop rollback --to 7 --yes",
		Description: `It shows a plan, and asks before it changes anything. Services that the earlier version lacks are
deleted. Volumes, the values of secrets and your own files stay as they are.`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "return to this `VERSION` instead of the previous one", Action: func(_ *cli.Context, text string) (err error) {
				if o.to, err = strconv.ParseUint(text, 10, 64); err != nil || o.to == 0 {
					return terminal.Usage("--to %q: write the number of a version; --list shows them", text)
				}
				return nil
			}},
			&cli.BoolFlag{Name: "list", Destination: &o.list, Usage: "only list the versions that are kept"},
			&cli.BoolFlag{Name: "dry-run", Destination: &o.dry, Usage: "run all checks and list what would change"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Destination: &o.yes, Usage: "do not ask for confirmation"},
			&cli.BoolFlag{Name: "force", Destination: &o.Force, Usage: "allow it to discard, hide or detach data"},
			waitTimeoutFlag(&o.Timeout), m.Output.FormatFlag(),
		},
		Before: func(*cli.Context) error { return m.Output.Check() },
		Action: func(run *cli.Context) error {
			if o.list && o.to > 0 {
				return terminal.Usage("use either --list or --to")
			}
			options, err := m.options(run, nil)
			if err != nil {
				return err
			}
			return m.Connected(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				p, err := m.findDespiteFiles(ctx, c, options, streams)
				switch {
				case err != nil:
					return err
				case !o.list:
					return m.runRollback(ctx, p, o, streams)
				}
				versions, err := source.Versions(ctx, p.Client, p.Name)
				if err != nil {
					return err
				}
				return terminal.List(streams.Out, *m.Output, versions, sourceVersionColumns)
			})(run)
		},
	}
}

var sourceVersionColumns = terminal.Columns[api.SourceVersion]("version, state, files, author, changed", map[string]func(api.SourceVersion) string{
	"files": func(v api.SourceVersion) string {
		return map[bool]string{true: "as now", false: "different"}[v.Current]
	},
})

// findDespiteFiles finds the project of the files. If they are broken, it finds the only project
// that was started from their directory.
func (m *composer) findDespiteFiles(ctx context.Context, c *client.Client, options compose.Options, streams terminal.Streams) (*project.Project, error) {
	id, broken := terminal.Interruptible(ctx, func() (compose.Identity, error) { return compose.Identify(ctx, options) })
	if broken != nil && (options.Name != "" || id.Directory == "") {
		return nil, broken
	}
	c, err := tenantClient(ctx, c)
	if err != nil {
		return nil, err
	}
	if broken != nil {
		services, err := c.Services(ctx)
		if err != nil {
			return nil, err
		}
		here := lists.Filter(services, func(s api.Service) bool { return s.Labels[cluster.ComposeDirectoryLabel] == id.Directory })
		if len(here) == 0 || slices.ContainsFunc(here, func(s api.Service) bool { return s.Project != here[0].Project }) {
			return nil, fmt.Errorf("%w; to roll back without reading the files, pass -p NAME", broken)
		}
		id = compose.Identity{Name: here[0].Project}
	}
	p, err := project.Find(ctx, c, id, m.verbosity.filter(printProjectEvents(streams.Err)))
	if err != nil {
		return nil, err
	}
	return p, p.CheckDirectory()
}

func (m *composer) runRollback(ctx context.Context, p *project.Project, o projectRollback, streams terminal.Streams) error {
	r, err := source.CheckRollback(ctx, p.Client, p.Name, o.to, o.Options)
	if err != nil {
		return err
	}
	if err := r.Err(); err != nil {
		return err
	}
	if err := m.printRollback(r, streams); err != nil || o.dry {
		return err
	}
	if !o.yes && terminal.Attended(streams) {
		o.yes, _ = display.Confirm(ctx, streams, fmt.Sprintf("Roll back to version %d?", r.To.Version)) // an interruption is a no
	}
	if !o.yes {
		return &deploy.UnchangedError{Err: fmt.Errorf("%w: the plan was not confirmed; --yes applies it without asking", cluster.ErrConflict)}
	}
	switch outcomes, err := r.Run(ctx, p.Observer); {
	case errors.Is(err, context.Canceled):
		return exit.Reword(err, fmt.Sprintf("interrupted; `ciao compose -p %s rollback --to %d` continues from here", p.Name, r.To.Version))
	case err != nil || m.Output.Format != "table":
		return err
	default:
		fmt.Fprintln(streams.Out)
		return terminal.List(streams.Out, terminal.Output{Format: "table"}, outcomes, outcomeColumns)
	}
}

// printRollback prints a plan. The warnings come last, next to the question.
func (m *composer) printRollback(r *source.Rollback, streams terminal.Streams) error {
	display.Tell(streams.Err, "Plan for project %s, from version %d back to version %d, which %s deployed:", r.Name, r.Versions[0].Version, r.To.Version, r.To.Author)
	if err := display.Steps(streams.Out, r.Steps, false, *m.Output, true); err != nil {
		return err
	}
	for _, note := range r.Notes {
		display.Note(streams.Err, note.String())
	}
	for _, step := range r.Steps {
		for _, text := range step.Step.Notes {
			display.Note(streams.Err, step.Name+": "+text)
		}
	}
	for _, text := range r.Warnings {
		display.Warn(streams.Err, text)
	}
	return nil
}
