package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var workloads = declare(nouns.Workloads, noun{
	example:     "web",
	listUsage:   "List the tenant's workloads and public workloads",
	removeUsage: "Delete workloads that no instance uses",
})

func (s *session) createWorkload() *cli.Command {
	var dry bool
	return s.output.For(&cli.Command{
		Name: "workload", ArgsUsage: "[FILE…]", Usage: "Create workloads from YAML files; - reads standard input",
		UsageText: `  ciao create workload - <<END
  name: web
  kind: container
  image: busybox
  command: [httpd, -f]
  requirements: {vcpus: 0.5, memory_mib: 64}
  END`,
		Description: "It also reads workload files of Intel's ciao.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "dry-run", Destination: &dry, Usage: "check the files and print them in ciao's format; needs no cluster"},
		},
		Action: func(run *cli.Context) error {
			args := run.Args().Slice()
			if len(args) == 0 && s.templateIsFile() {
				args, s.output.Template = []string{s.output.Template}, ""
			}
			if len(args) == 0 {
				return terminal.Usage("FILE is missing; use: ciao create workload FILE…")
			}
			var files []config.Workload
			for _, name := range unique(args) {
				file, err := terminal.Interruptible(run.Context, func() (*config.Files, error) {
					file := &config.Files{OnlyWorkloads: true, Notify: terminal.Notes(run.App.ErrWriter)}
					return file, readFiles(file, []string{name}, run.App.Reader)
				})
				if err != nil {
					return err
				}
				files = append(files, file.Workloads...)
			}
			if dry {
				if s.output.Template != "" {
					return terminal.Usage("--dry-run prints a file, so it takes no template; remove -f")
				}
				return display.Manifest(run.App.Writer, s.output.Format, config.Manifest{Workloads: files})
			}
			operator := files[0].Visibility == cluster.Public
			if slices.ContainsFunc(files, func(w config.Workload) bool { return (w.Visibility == cluster.Public) != operator }) {
				return fmt.Errorf("%s: %w: operators create public workloads, and tenants private ones: use two commands", strings.Join(args, ", "), cluster.ErrInvalid)
			}
			return s.as(operator, func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				if operator {
					c = c.ForTenant("")
				}
				created, err := createWorkloads(ctx, c, files)
				if err != nil {
					return err
				}
				if len(created) > 1 {
					return terminal.List(streams.Out, s.output, created, columnsOf(nouns.Workloads))
				}
				return terminal.Show(streams.Out, s.output, created[0], detailsOf(nouns.Workloads))
			})(run)
		},
	})
}

// templateIsFile says whether -f was meant as in `ciao apply -f FILE`: a template without {{ shows
// nothing of a result.
func (s *session) templateIsFile() bool {
	return s.output.Template != "" && !strings.Contains(s.output.Template, "{{")
}

// createWorkloads creates all workloads or none: after a failure, it deletes those that it created.
func createWorkloads(ctx context.Context, c *client.Client, files []config.Workload) (created []api.Workload, err error) {
	for _, file := range files {
		one, err := c.CreateWorkload(ctx, api.NewWorkload(file.Name, file.Visibility, file.Spec))
		if err != nil && len(files) > 1 {
			err = fmt.Errorf("workload %s: %w", file.Name, err)
			for _, made := range created {
				if undone := c.DeleteWorkload(ctx, made.ID); undone != nil {
					err = fmt.Errorf("%w; workload %s was created and is kept: %w", err, made.Name, undone)
				}
			}
		}
		if err != nil {
			return nil, err
		}
		created = append(created, one)
	}
	return created, nil
}
