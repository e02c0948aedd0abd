package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) composeConfig() *cli.Command {
	var quiet, services bool
	var format string
	return &cli.Command{
		Name: "config", ArgsUsage: "[SERVICE…]", Usage: "Check a Compose project, and print it as a manifest",
		UsageText: "  ciao compose config > shop.yaml",
		Description: `It needs no cluster. Notes about what is ignored or changed go to standard error. The manifest
names the project's secrets, built images and uploaded folders, but does not contain them.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: &quiet, Usage: "only check the files, and print no manifest"},
			&cli.BoolFlag{Name: "services", Destination: &services, Usage: "print the names of the services, in start order"},
			&cli.StringFlag{Name: "output", Aliases: []string{"o", "format"}, Value: "yaml", Destination: &format, Usage: "output `FORMAT`: yaml or json"},
		},
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			if format != "yaml" && format != "json" {
				return terminal.Usage("%q is not an output format; use yaml or json", format)
			}
			project, err := m.load(run, run.Args().Slice())
			if err != nil {
				return err
			}
			warn(run.App.ErrWriter, project.Warnings...)
			for _, note := range project.Notes {
				notes(run.App.ErrWriter)(note)
			}
			switch {
			case quiet:
				return nil
			case services:
				return printComposeServices(run, project)
			}
			return printManifest(run.App.Writer, format, project.Files.Manifest)
		},
	}
}

func printComposeServices(run *cli.Context, project *compose.Project) error {
	for _, service := range project.Files.Services {
		if _, err := fmt.Fprintln(run.App.Writer, service.Aliases[0]); err != nil {
			return err
		}
	}
	return nil
}
