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

// composer is a session with the flags of `ciao compose` itself.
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
			&cli.StringFlag{Name: "project-directory", Destination: &f.Directory, Usage: "`PATH` where relative paths begin; the first file's by default"},
			terminal.Repeated(&cli.StringFlag{Name: "env-file", Usage: "read variables from this `FILE` instead of .env; may be repeated"}, &f.EnvFiles),
			terminal.Repeated(&cli.StringFlag{Name: "profile", Usage: "enable the services of this `PROFILE`; may be repeated"}, &f.Profiles),
			&cli.StringFlag{Name: "ansi", Hidden: true}, &cli.StringFlag{Name: "progress", Hidden: true},
		},
		Subcommands: append([]*cli.Command{m.up(), m.down(), m.composeConfig(), m.ps(), m.ls(), m.logs(), m.exec(), m.stop(), m.start(), m.restart(), m.cp(), m.port()},
			otherComposeVerbs()...),
	}
}

// otherComposeVerbs are commands of Docker Compose that only name what to use instead.
func otherComposeVerbs() (commands []*cli.Command) {
	for _, verb := range [][2]string{
		{"run", "use `ciao compose exec SERVICE COMMAND`, or give a one-time service a profile and run `ciao compose up SERVICE`"},
		{"build", "`ciao compose up --build` builds and uploads the images"},
		{"pull", "nodes pull missing images by themselves, and `ciao compose restart --pull` follows a tag that has moved"},
		{"push", "`ciao compose up` uploads the images that it builds"},
		{"create", "`ciao compose up` creates and starts services, and --dry-run only checks"},
		{"rm", "`ciao compose down SERVICE` deletes a service"},
		{"kill", "use `ciao compose stop`"},
		{"scale", "use `ciao compose up --scale SERVICE=COUNT`"},
		{"top", "`ciao top` shows what instances use"},
		{"stats", "`ciao top` shows what instances use"},
		{"events", "use `ciao list events --follow`"},
		{"images", "`ciao compose ps` shows the image of each service"},
	} {
		commands = append(commands, &cli.Command{
			Name: verb[0], ArgsUsage: "[ARGUMENT…]", Hidden: true, SkipFlagParsing: true,
			Action: func(*cli.Context) error {
				return terminal.Usage("ciao compose has no command %s; %s", verb[0], verb[1])
			},
		})
	}
	return commands
}

// ignoredFlags are switches of Docker Compose that ask for what we do anyway. Each is a long name,
// and optionally a short one.
func ignoredFlags(all ...string) (flags []cli.Flag) {
	for _, names := range all {
		words := strings.Fields(names)
		flags = append(flags, &cli.BoolFlag{Name: words[0], Aliases: words[1:], Hidden: true})
	}
	return flags
}

// options completes the flags with what the process knows.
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

// loadQuietly translates the services of all profiles. The project is empty if that fails.
func (m *composer) loadQuietly(run *cli.Context) *compose.Project {
	empty := &compose.Project{Files: &config.Files{}}
	options, err := m.options(run, nil)
	if err != nil {
		return empty
	}
	options.Profiles, options.Stdin = []string{"*"}, strings.NewReader("")
	project, err := interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
	if err != nil {
		return empty
	}
	return project
}

// inProject returns the action of a command that needs only the project's name.
func (m *composer) inProject(do func(context.Context, *liveProject, []string, terminal.Streams) error) cli.ActionFunc {
	return func(run *cli.Context) error {
		options, err := m.options(run, nil)
		if err != nil {
			return err
		}
		id, err := interruptible(run.Context, func() (compose.Identity, error) { return compose.Identify(run.Context, options) })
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
	})(run) // no error disturbs the line
}

func (m *composer) completeFromFiles(run *cli.Context) {
	_ = printLines(terminal.StreamsOf(run), namesOf(m.loadQuietly(run).Files.Services, func(s config.Service) string { return s.Aliases[0] }))
}
