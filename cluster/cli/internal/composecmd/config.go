package composecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) config() *cli.Command {
	var quiet, services, images bool
	var format string
	return &cli.Command{
		Name: "config", ArgsUsage: "[SERVICE…]", Usage: "Check a Compose project, and print it as a manifest",
		UsageText: "  ciao compose config > shop.yaml",
		Description: `It needs no cluster. Notes about what is ignored or changed go to standard error. The manifest
names the project's secrets, built images and uploaded folders, but does not contain them. If the
files have devices or absolute paths, and your cluster answers, it matches them to your grants.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: &quiet, Usage: "only check the files, and print no manifest"},
			&cli.BoolFlag{Name: "services", Destination: &services, Usage: "print the names of the services, in start order"},
			&cli.BoolFlag{Name: "images", Destination: &images, Usage: "print the names of the services' images"},
			&cli.StringFlag{Name: "output", Aliases: []string{"o", "format"}, Value: "yaml", Destination: &format, Usage: "output `FORMAT`: yaml or json"},
		},
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			if format != "yaml" && format != "json" {
				return terminal.Usage("%q is not an output format; use yaml or json, and save the manifest with `ciao compose config > FILE`", format)
			}
			project, err := m.load(run, run.Args().Slice())
			if err == nil && project.MayUseGrants {
				err = m.matchGrants(run, project)
			}
			if err != nil {
				return err
			}
			display.Warn(run.App.ErrWriter, project.Warnings...)
			for _, note := range project.Notes {
				display.Note(run.App.ErrWriter, note)
			}
			switch {
			case quiet:
				return nil
			case services:
				return printLines(terminal.StreamsOf(run), serviceNames(project))
			case images:
				return printLines(terminal.StreamsOf(run), imageNames(project))
			}
			return display.Manifest(run.App.Writer, format, project.Files.Manifest)
		},
	}
}

// grantsTimeout is how long config waits for a cluster that it can do without.
const grantsTimeout = 5 * time.Second

// matchGrants completes a translation with the tenant's grants, or without if they cannot be read.
func (m *composer) matchGrants(run *cli.Context, project *compose.Project) error {
	ctx, cancel := context.WithTimeout(run.Context, grantsTimeout)
	defer cancel()
	c, err := m.Client()
	if err != nil {
		return project.TranslateOffline()
	}
	defer c.Close()
	if c, err = tenantClient(ctx, c); err == nil {
		err = supply.SettleAsDeployed(ctx, c, project)
	}
	if _, refused := errors.AsType[compose.Refusal](err); err == nil || refused || run.Context.Err() != nil {
		return err
	}
	display.Warn(run.App.ErrWriter, fmt.Sprintf("cannot read your grants: %v", err))
	return project.TranslateOffline()
}

// imageNames returns the image of each service. A built image has its name in the files, if any.
func imageNames(files *compose.Project) []string {
	return lists.Map(files.Files.Workloads, func(w config.Workload) string {
		if at := slices.IndexFunc(files.Builds, func(b compose.Build) bool { return b.Image == w.Spec.Image }); at >= 0 {
			return cmp.Or(files.Builds[at].Tag, w.Spec.Image)
		}
		return w.Spec.Image
	})
}
