package cli

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// composeFlags are the flags of `ciao compose` itself.
type composeFlags struct{ compose.Options }

func (s *session) compose() *cli.Command {
	f := &composeFlags{}
	return &cli.Command{
		Name: "compose", Usage: "Run the services of Docker Compose files", UsageText: "  ciao compose config",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this Compose `FILE`, or - for standard input; may be repeated"}, &f.Files),
			&cli.StringFlag{Name: "project-name", Aliases: []string{"p"}, Destination: &f.Name, Usage: "`NAME` of the project; its directory's by default"},
			&cli.StringFlag{Name: "project-directory", Destination: &f.Directory, Usage: "`DIR` where relative paths begin; the first file's by default"},
			terminal.Repeated(&cli.StringFlag{Name: "env-file", Usage: "read variables from this `FILE` instead of .env; may be repeated"}, &f.EnvFiles),
			terminal.Repeated(&cli.StringFlag{Name: "profile", Usage: "enable the services of this `PROFILE`; may be repeated"}, &f.Profiles),
		},
		Subcommands: []*cli.Command{s.composeConfig(f)},
	}
}

// options completes the flags with what the process knows.
func (f *composeFlags) options(run *cli.Context, services []string) (options compose.Options, err error) {
	options = f.Options
	options.Services, options.Environ, options.Stdin = services, os.Environ(), run.App.Reader
	options.WorkingDir, err = os.Getwd()
	return options, err
}

// load translates the project, and prints its notes.
func (f *composeFlags) load(run *cli.Context, services []string) (*compose.Project, error) {
	options, err := f.options(run, services)
	if err != nil {
		return nil, err
	}
	project, err := interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
	if err != nil {
		return nil, err
	}
	for _, note := range project.Notes {
		notes(run.App.ErrWriter)(note)
	}
	return project, nil
}
