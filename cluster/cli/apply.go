package cli

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// applyOptions say how a manifest is applied.
type applyOptions struct {
	dry, prune, force, takeOver bool
	wait                        serviceWait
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
			&cli.BoolFlag{Name: "prune", Destination: &options.prune, Usage: "delete services, jobs and security groups that left the named manifest"},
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
			if isCompose, err := terminal.Interruptible(run.Context, func() (bool, error) { return peekCompose(names[0], &run.App.Reader) }); err != nil {
				return err
			} else if isCompose {
				return s.compose().Up(run, unique(names), project.UpOptions{
					Strict:        options.wait.wait,
					DryRun:        options.dry,
					RemoveOrphans: options.prune,
					Force:         options.force,
					TakeOver:      options.takeOver,
					Timeout:       options.wait.timeout,
				})
			}
			files, err := terminal.Interruptible(run.Context, func() (*config.Files, error) {
				files := &config.Files{Notify: terminal.Notes(run.App.ErrWriter)}
				return files, readFiles(files, unique(names), run.App.Reader)
			})
			if err != nil {
				return err
			}
			if options.prune && files.Name == "" {
				return terminal.Usage("--prune needs a manifest with a name, which tells its services and jobs from others; add `name: NAME` at the top")
			}
			if options.dry && files.Foreign() && s.output.Format != "table" {
				return display.Manifest(run.App.Writer, s.output.Format, files.Manifest)
			}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				return s.applyManifest(ctx, c, files, options, streams)
			})(run)
		},
	}
}

// applyManifest runs every check before it changes anything.
func (s *session) applyManifest(ctx context.Context, c *client.Client, files *config.Files, options applyOptions, streams terminal.Streams) error {
	tenant, err := nouns.ActingTenant(ctx, c) // an operator must not compare with other tenants
	if err != nil {
		return err
	}
	c = c.ForTenant(tenant)
	return source.Apply(ctx, c, files, source.ApplyOptions{
		Options: planOptions(ctx, c, options, streams.Err),
		DryRun:  options.dry,
		Finish:  func(ctx context.Context, p *deploy.Plan) error { return s.reportApplied(ctx, c, p, options, streams) },
	})
}

// reportApplied prints the results of a plan, and waits if that was asked for.
func (s *session) reportApplied(ctx context.Context, c *client.Client, p *deploy.Plan, options applyOptions, streams terminal.Streams) error {
	if options.dry {
		return display.Plan(streams.Out, p, s.output, true)
	}
	if p.InstancesOnly() {
		if err := awaitInstances(ctx, c, p, options.wait, streams); err != nil {
			return err
		}
		return display.Plan(streams.Out, p, s.output, false)
	}
	// An update can take long and can fail, so the results come first.
	if err := display.Plan(streams.Out, p, s.output, false); err != nil {
		return err
	}
	if _, err := options.wait.until(ctx, c, streams.Err, p.Goals()); err != nil {
		return err
	}
	var routes deploy.RouteWait
	if options.wait.wait {
		routes = deploy.AwaitRoutes(options.wait.timeout, true)
	}
	if err := p.ReportRoutes(ctx, routes); err != nil {
		return err
	}
	return awaitInstances(ctx, c, p, options.wait, streams)
}

func planOptions(ctx context.Context, c *client.Client, o applyOptions, log io.Writer) deploy.Options {
	return deploy.Options{
		Prune:    o.prune,
		Force:    o.force,
		TakeOver: o.takeOver,
		Observer: display.Events(log),
		Hint:     func(workload string, err error) error { return workloads.hint(ctx, c, workload, err) },
	}
}

func awaitInstances(ctx context.Context, c *client.Client, p *deploy.Plan, flags serviceWait, streams terminal.Streams) error {
	wait := waitFlags{wait: flags.wait, timeout: cmp.Or(flags.timeout, instanceTimeout)}
	_, err := wait.until(ctx, c, streams, "active", slices.Concat(p.Created, p.Existing), client.Ready)
	return err
}
