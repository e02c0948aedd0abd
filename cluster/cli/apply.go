package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// applied is one line of the result.
type applied struct {
	Kind   string `json:"kind"` // workload or instance
	Name   string `json:"name"`
	Result string `json:"result"` // created, unchanged or, of a dry run, missing
}

var appliedColumns = terminal.Columns[applied]("kind, name, result", nil)

func (s *session) apply() *cli.Command {
	var names []string
	var dry bool
	var wait waitFlags
	return &cli.Command{
		Name: "apply", ArgsUsage: "[FILE…]", Usage: "Create the missing workloads and instances of YAML files",
		UsageText: `  ciao apply --wait -f - <<END
  workloads:
    - name: web
      kind: container
      image: busybox
      command: [httpd, -f]
  instances:
    - {name: front, workload: web, count: 2, labels: {tier: front}}
  END`,
		Description: `It also reads workload files of Intel's ciao and the specs.json of valsov/orchestrator. For those,
--dry-run -o yaml prints the translation instead, and needs no cluster.`,
		Flags: append(wait.flags(),
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this `FILE`, or - for standard input; may be repeated"}, &names),
			&cli.BoolFlag{Name: "dry-run", Destination: &dry, Usage: "run all checks and list what is missing, but change nothing"},
			s.output.FormatFlag()),
		Before: func(*cli.Context) error { return s.output.Check() },
		Action: func(run *cli.Context) error {
			// where the shell makes several files of one: -f *.yaml
			names = append(names, run.Args().Slice()...)
			if len(names) == 0 || slices.Contains(names, "") {
				return terminal.Usage("name a file: -f FILE, or -f - for standard input")
			}
			files, err := interruptible(run.Context, func() (*config.Files, error) {
				files := &config.Files{Notify: notes(run.App.ErrWriter)}
				return files, readFiles(files, unique(names), run.App.Reader)
			})
			if err != nil {
				return err
			}
			if dry && files.Foreign() && s.output.Format != "table" {
				return printManifest(run.App.Writer, s.output.Format, files.Manifest)
			}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				return s.applyManifest(ctx, c, files, dry, wait, streams)
			})(run)
		},
	}
}

// applyManifest runs every check before it changes anything.
func (s *session) applyManifest(ctx context.Context, c *client.Client, files *config.Files, dry bool, wait waitFlags, streams terminal.Streams) error {
	tenant, err := actingTenant(ctx, c, nil) // what others have is not to be compared with
	if err != nil {
		return err
	}
	c = c.ForTenant(tenant)
	p, err := checkedPlan(ctx, c, files, streams.Err)
	if err != nil {
		return err
	}
	if !dry {
		if err := p.carryOut(ctx, c); err != nil {
			return err
		}
		if wait.wait {
			if _, err := wait.until(ctx, c, streams, "active", append(p.created, p.there...), client.Ready); err != nil {
				return err
			}
		}
	}
	return terminal.List(streams.Out, terminal.Output{Format: s.output.Format, Rewrite: s.output.Rewrite}, p.results(dry), appliedColumns)
}

// carryOut fails only if the cluster has changed since the check, or cannot be reached.
func (p *plan) carryOut(ctx context.Context, c *client.Client) error {
	failed := func(err error, workloads int) error {
		if workloads+len(p.created) == 0 {
			return err
		}
		return fmt.Errorf("%w; %s and %s were already created and are kept", err, plural(workloads, "workload"), plural(len(p.created), "instance"))
	}
	for n, w := range p.workloads {
		created, err := c.CreateWorkload(ctx, w.request)
		if err != nil {
			err = fmt.Errorf("create workload %s: %w", w.request.Name, overtaken(err, cluster.ErrExists))
			return failed(p.files.InWorkload(w.entry, "", err), n)
		}
		p.recipes[w.request.Name] = created.ID
	}
	for _, r := range p.requests {
		created, err := p.createInstances(ctx, c, r.request)
		if err != nil {
			err = fmt.Errorf("create instances of %s: %w", r.request.Workload, overtaken(err, cluster.ErrExists))
			return failed(p.files.InInstances(r.entry, "", err), len(p.workloads))
		}
		p.created = append(p.created, created...)
	}
	return nil
}

// createInstances names a workload of the file by its id: another one may have its name by now.
func (p *plan) createInstances(ctx context.Context, c *client.Client, request api.CreateInstances) ([]api.Instance, error) {
	name := request.Workload
	id, known := p.recipes[name]
	if !known {
		created, err := c.CreateInstances(ctx, request)
		return created, workloads.hint(ctx, c, name, err)
	}
	request.Workload = id
	created, err := c.CreateInstances(ctx, request)
	if errors.Is(err, cluster.ErrNotFound) {
		if _, gone := c.Workload(ctx, id); gone != nil {
			return nil, overtaken(gone, cluster.ErrNotFound)
		}
	}
	return created, err
}

// results are in the order of the file.
func (p *plan) results(dry bool) (list []applied) {
	add := func(kind, name string) {
		result := "unchanged"
		switch missing := p.missing[thing{kind, name}]; {
		case missing && dry:
			result = "missing"
		case missing:
			result = "created"
		}
		list = append(list, applied{kind, name, result})
	}
	for _, w := range p.files.Workloads {
		if w.Visibility == cluster.Public {
			list = append(list, applied{"workload", w.Name, "unchanged"})
			continue
		}
		add("workload", w.Name)
	}
	for _, name := range p.names {
		add("instance", name)
	}
	return list
}
