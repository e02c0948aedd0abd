package cli

import (
	"context"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// composer is a session plus the flags that all compose subcommands share.
type composer struct {
	*session
	flags compose.Options
}

func (s *session) compose() *cli.Command {
	m := &composer{session: s}
	f := &m.flags
	return &cli.Command{
		Name: "compose", Usage: "Run the services of Docker Compose files",
		UsageText: "  ciao compose up\n  ciao compose -p shop logs -f web",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this Compose `FILE`, or - for standard input; may be repeated"}, &f.Files),
			&cli.StringFlag{Name: "project-name", Aliases: []string{"p"}, Destination: &f.Name, Action: terminal.NotEmpty("project-name"), Usage: "`NAME` of the project; its directory's by default"},
			&cli.StringFlag{Name: "project-directory", Destination: &f.Directory, Usage: "base `PATH` of relative paths (default: the first file's)"},
			terminal.Repeated(&cli.StringFlag{Name: "env-file", Usage: "read variables from this `FILE` instead of .env; may be repeated"}, &f.EnvFiles),
			terminal.Repeated(&cli.StringFlag{Name: "profile", Usage: "enable the services of this `PROFILE`; may be repeated"}, &f.Profiles),
			&cli.StringFlag{Name: "ansi", Hidden: true}, &cli.StringFlag{Name: "progress", Hidden: true},
		},
		Subcommands: append([]*cli.Command{m.up(), m.down(), m.composeConfig(), m.ps(), m.ls(), m.logs(), m.exec(), m.stop(), m.start(), m.restart(), m.cp(), m.port()},
			otherComposeVerbs()...),
	}
}

// options adds the process's environment, input and working directory to the flags.
func (m *composer) options(run *cli.Context, services []string) (options compose.Options, err error) {
	options = m.flags
	options.Services, options.Environ, options.Stdin = services, os.Environ(), run.App.Reader
	options.WorkingDir, err = os.Getwd()
	return options, err
}

// load translates the project, and prints its notes.
func (m *composer) load(run *cli.Context, services []string) (*compose.Project, error) {
	options, err := m.options(run, services)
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

// loadQuietly translates the services of the active profiles, or of all. The project is empty if
// that fails.
func (m *composer) loadQuietly(run *cli.Context, all bool) *compose.Project {
	empty := &compose.Project{Files: &config.Files{}}
	options, err := m.options(run, nil)
	if err != nil {
		return empty
	}
	if options.Stdin = strings.NewReader(""); all {
		options.Profiles = []string{"*"}
	}
	project, err := interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
	if err != nil {
		return empty
	}
	return project
}

// inProject returns the action of a command that needs only the project's name.
func (m *composer) inProject(do projectAction) cli.ActionFunc { return m.inScope(false, do) }

// inProfiles returns the action of a command that skips the services of inactive profiles, unless
// its arguments name services. As with Docker, -p without -f reads no file, and so skips nothing.
// Unlike Docker, it does read them for --profile, which would otherwise be ignored.
func (m *composer) inProfiles(do projectAction) cli.ActionFunc {
	return func(run *cli.Context) error {
		onlyName := m.flags.Name != "" && len(m.flags.Files)+len(m.flags.Profiles) == 0
		return m.inScope(!onlyName && !run.Args().Present(), do)(run)
	}
}

type projectAction func(context.Context, *liveProject, []string, terminal.Streams) error

func (m *composer) inScope(profiles bool, do projectAction) cli.ActionFunc {
	return func(run *cli.Context) error {
		options, err := m.options(run, nil)
		if err != nil {
			return err
		}
		var inactive []string
		id, err := interruptible(run.Context, func() (id compose.Identity, err error) {
			if !profiles {
				return compose.Identify(run.Context, options)
			}
			id, inactive, err = compose.Survey(run.Context, options)
			return id, err
		})
		if err != nil {
			return err
		}
		return m.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			p, err := findProject(ctx, c, id)
			if err == nil {
				err = p.checkDirectory()
			}
			if err != nil {
				return err
			}
			p.inactive = inactive
			return do(ctx, p, args, streams)
		})(run)
	}
}

// completeServices offers the services that the cluster has of the project.
func (m *composer) completeServices(run *cli.Context) {
	var cancel context.CancelFunc
	run.Context, cancel = context.WithTimeout(run.Context, lookupTimeout)
	defer cancel()
	_ = m.inProject(func(_ context.Context, p *liveProject, _ []string, streams terminal.Streams) error {
		return printLines(streams, namesOf(p.services, composeName))
	})(run) // completion prints no errors
}

func (m *composer) completeFromFiles(run *cli.Context) {
	_ = printLines(terminal.StreamsOf(run), namesOf(m.loadQuietly(run, true).Files.Services, func(s config.Service) string { return s.Aliases[0] }))
}
