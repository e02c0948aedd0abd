package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// applyOptions say how a manifest is applied.
type applyOptions struct {
	pruneOnly                   []string // limits pruning to these services
	forced                      []string // services that have force although the others do not
	dry, prune, force, takeOver bool
	wait                        serviceWait
	assumed                     api.Assumed // exists by the time the plan is carried out
}

// instanceTimeout bounds the wait for a manifest's instances, unless --timeout does.
const instanceTimeout = 5 * time.Minute

func (s *session) apply() *cli.Command {
	var names []string
	var options applyOptions
	return &cli.Command{
		Name: "apply", ArgsUsage: "[FILE…]", Usage: "Make workloads, services, jobs and instances match YAML files",
		UsageText: `  ciao apply --wait -f - <<END
  name: shop
  workloads:
    - name: web
      kind: container
      image: busybox
      command: [httpd, -f]
  services:
    - {name: web, workload: web, count: 2}
  END`,
		Description: `It creates and updates services, jobs and the workloads that they run. Other workloads and
instances are only created. If any check fails, nothing is changed. With a Compose file, it does
the same as ` + "`ciao compose up`" + `.

It also reads workload files of Intel's ciao and the specs.json of valsov/orchestrator. For those,
--dry-run -o yaml prints the translation instead, and needs no cluster.`,
		Flags: append(options.wait.flags(),
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this `FILE`, or - for standard input; may be repeated"}, &names),
			&cli.BoolFlag{Name: "dry-run", Destination: &options.dry, Usage: "run all checks and list what would change, but change nothing"},
			&cli.BoolFlag{Name: "prune", Destination: &options.prune, Usage: "delete the services and jobs that have left the named manifest"},
			forceFlag(&options.force),
			&cli.BoolFlag{Name: "take-over", Destination: &options.takeOver, Usage: "also take services, jobs, workloads and volumes from other projects"},
			s.output.FormatFlag()),
		Before: func(*cli.Context) error { return s.output.Check() },
		Action: func(run *cli.Context) error {
			// the shell expands -f *.yaml to several arguments
			names = append(names, run.Args().Slice()...)
			if len(names) == 0 || slices.Contains(names, "") {
				return terminal.Usage("name a file: -f FILE, or -f - for standard input")
			}
			if isCompose, err := interruptible(run.Context, func() (bool, error) { return peekCompose(names[0], &run.App.Reader) }); err != nil {
				return err
			} else if isCompose {
				m := &composer{session: s, flags: compose.Options{Files: unique(names)}}
				return m.runUp(run, nil, upOptions{applyOptions: options})
			}
			files, err := interruptible(run.Context, func() (*config.Files, error) {
				files := &config.Files{Notify: notes(run.App.ErrWriter)}
				return files, readFiles(files, unique(names), run.App.Reader)
			})
			if err != nil {
				return err
			}
			if options.prune && files.Name == "" {
				return terminal.Usage("--prune needs a manifest with a name, which tells its services and jobs from others; add `name: NAME` at the top")
			}
			if options.dry && files.Foreign() && s.output.Format != "table" {
				return printManifest(run.App.Writer, s.output.Format, files.Manifest)
			}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				return s.applyManifest(ctx, c, files, options, streams)
			})(run)
		},
	}
}

// applyManifest runs every check before it changes anything.
func (s *session) applyManifest(ctx context.Context, c *client.Client, files *config.Files, options applyOptions, streams terminal.Streams) error {
	tenant, err := actingTenant(ctx, c, nil) // an operator must not compare with other tenants
	if err != nil {
		return err
	}
	c = c.ForTenant(tenant)
	p, err := checkedPlan(ctx, c, files, options, streams.Err)
	if err != nil {
		return err
	}
	if options.dry {
		return p.print(streams.Out, s.output, true)
	}
	if err := p.carryOut(ctx, c, streams.Err); err != nil {
		return err
	}
	if p.deployment == nil {
		if err := p.awaitInstances(ctx, c, options.wait, streams); err != nil {
			return err
		}
		return p.print(streams.Out, s.output, false)
	}
	// An update can take long and can fail, so the results come first.
	if err := p.print(streams.Out, s.output, false); err != nil {
		return err
	}
	if _, err := options.wait.until(ctx, c, streams.Err, p.deployment.goals()); err != nil {
		return err
	}
	return p.awaitInstances(ctx, c, options.wait, streams)
}

func (p *plan) awaitInstances(ctx context.Context, c *client.Client, flags serviceWait, streams terminal.Streams) error {
	wait := waitFlags{wait: flags.wait, timeout: cmp.Or(flags.timeout, instanceTimeout)}
	_, err := wait.until(ctx, c, streams, "active", append(p.created, p.there...), client.Ready)
	return err
}

// carryOut takes the steps in the order in which they were checked. It fails only if the cluster
// has changed since the check, or cannot be reached.
func (p *plan) carryOut(ctx context.Context, c *client.Client, log io.Writer) error {
	failed := func(err error, workloads int) error {
		switch changes := p.done + workloads + len(p.created); {
		case changes == 0:
			return err
		case p.deployment != nil:
			return fmt.Errorf("%w; apply stopped after %s, and continues when you repeat it", err, plural(changes, "change"))
		}
		return fmt.Errorf("%w; %s and %s were already created and are kept", err, plural(workloads, "workload"), plural(len(p.created), "instance"))
	}
	if p.deployment != nil {
		if err := p.prune(ctx, c, log); err != nil {
			return failed(err, 0)
		}
		if err := p.supplyVolumes(ctx, c); err != nil {
			return failed(err, 0)
		}
	}
	for n, w := range p.workloads {
		created, err := c.CreateWorkload(ctx, w.request)
		if err != nil {
			err = fmt.Errorf("create workload %s: %w", w.request.Name, overtaken(err, cluster.ErrExists))
			return failed(p.files.InWorkload(w.entry, "", err), n)
		}
		p.recipes[w.request.Name] = created.ID
	}
	if p.deployment != nil {
		if err := p.deploy(ctx, c); err != nil {
			return failed(err, len(p.workloads))
		}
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
