package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// composer is a session plus the flags that all compose subcommands share.
type composer struct {
	*session
	flags compose.Options
	files *compose.Project // their outline, once it has been read
}

func (s *session) compose() *cli.Command {
	m := &composer{session: s}
	f := &m.flags
	return &cli.Command{
		Name: "compose", Usage: "Run Docker Compose projects: up, ps, logs, exec, down, …",
		UsageText: "  ciao compose up\n  ciao compose -p shop logs -f web",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this Compose `FILE`, or - for standard input; may be repeated"}, &f.Files),
			&cli.StringFlag{Name: "project-name", Aliases: []string{"p"}, Destination: &f.Name, Action: terminal.NotEmpty("project-name"), Usage: "`NAME` of the project; its directory's by default"},
			&cli.StringFlag{Name: "project-directory", Destination: &f.Directory, Usage: "base `PATH` of relative paths (default: the first file's)"},
			terminal.Repeated(&cli.StringFlag{Name: "env-file", Usage: "read variables from this `FILE` instead of .env; may be repeated"}, &f.EnvFiles),
			terminal.Repeated(&cli.StringFlag{Name: "profile", Usage: "enable the services of this `PROFILE`; may be repeated"}, &f.Profiles),
			&cli.StringFlag{Name: "ansi", Hidden: true}, &cli.StringFlag{Name: "progress", Hidden: true},
		},
		Subcommands: []*cli.Command{
			m.up(), m.watch(), m.rollBack(), m.down(), m.oneOff(), m.pull(), m.build(), m.composeConfig(),
			m.ps(), m.ls(), m.logs(), m.exec(), m.stop(), m.start(), m.restart(), m.kill(), m.rm(), m.cp(), m.port(),
		},
	}
}

// ignoredFlags accepts Docker Compose flags that request ciao's default behavior. Each argument is
// a long name, optionally followed by a short one.
func ignoredFlags(all ...string) (flags []cli.Flag) {
	for _, names := range all {
		words := strings.Fields(names)
		flags = append(flags, &cli.BoolFlag{Name: words[0], Aliases: words[1:], Hidden: true})
	}
	return flags
}

// options adds the process's environment, input and working directory to the flags.
func (m *composer) options(run *cli.Context, services []string) (options compose.Options, err error) {
	for _, name := range m.flags.EnvFiles {
		if _, err := os.Stat(name); err != nil && strings.Contains(name, "=") { // the variables may be secret
			return options, terminal.Usage("--env-file: cannot open the file; check that you gave its path, and not its content")
		}
	}
	options = m.flags
	options.Services, options.Environ, options.Stdin = services, m.host.Environ(), run.App.Reader
	// The variables that a project uses are stored with its source, which all members can read.
	options.Environ = compose.EnvironFor(m.selectedController(), redact.Logins(options.Environ))
	options.WorkingDir, err = m.host.Getwd()
	return options, err
}

// selectedController returns the host:port of the selected cluster, or "" if there is none.
func (m *composer) selectedController() string {
	if settings, err := m.settings(user); err == nil {
		if address, err := settings.URL(); err == nil {
			return address.Host
		}
	}
	return ""
}

// load translates the project.
func (m *composer) load(run *cli.Context, services []string) (*compose.Project, error) {
	options, err := m.options(run, services)
	if err != nil {
		return nil, err
	}
	return interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
}

// outline returns the outline of the files, or nil if they cannot be read. It includes the services
// of all profiles, unless inProfiles has already read the files.
func (m *composer) outline(run *cli.Context) *compose.Project {
	if options, err := m.options(run, nil); err == nil && m.files == nil {
		options.Stdin, options.Profiles = strings.NewReader(""), []string{"*"}
		m.files, _ = interruptible(run.Context, func() (*compose.Project, error) { return compose.Outline(run.Context, options) })
	}
	return m.files
}

// onlyName reports whether the command line has -p, and nothing that refers to files.
func (m *composer) onlyName() bool {
	return m.flags.Name != "" && len(m.flags.Files)+len(m.flags.Profiles) == 0
}

// inProject returns the action of a command that needs only the project's name.
func (m *composer) inProject(do projectAction) cli.ActionFunc { return m.inScope(false, do) }

// inProfiles returns the action of a command that skips the services of inactive profiles, unless
// its arguments name services. As with Docker, -p without -f reads no file, and so skips nothing.
// Unlike Docker, it does read them for --profile, which would otherwise be ignored.
func (m *composer) inProfiles(do projectAction) cli.ActionFunc {
	return func(run *cli.Context) error {
		return m.inScope(!m.onlyName() && !run.Args().Present(), do)(run)
	}
}

type projectAction func(context.Context, *project.Project, []string, terminal.Streams) error

func (m *composer) inScope(profiles bool, do projectAction) cli.ActionFunc {
	return func(run *cli.Context) error {
		options, err := m.options(run, nil)
		if err != nil {
			return err
		}
		var files *compose.Project
		id, err := interruptible(run.Context, func() (id compose.Identity, err error) {
			if !profiles {
				return compose.Identify(run.Context, options)
			}
			switch files, err = compose.Outline(run.Context, options); {
			case errors.Is(err, compose.ErrNoFile):
				return compose.Identify(run.Context, options)
			case err != nil:
				return id, fmt.Errorf("%w; to act on all services without reading the files, pass only -p NAME", err)
			}
			return files.Identity, nil
		})
		if err != nil {
			return err
		}
		return m.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			p, err := m.find(ctx, c, id, streams.Err)
			if err == nil {
				err = p.CheckDirectory()
			}
			if err != nil {
				return err
			}
			if m.files = files; files != nil {
				p.Inactive = files.Inactive
			}
			return do(ctx, p, args, streams)
		})(run)
	}
}

// find reads a project, and prints its events to log.
func (m *composer) find(ctx context.Context, c *client.Client, id compose.Identity, log io.Writer) (*project.Project, error) {
	c, err := tenantClient(ctx, c)
	if err != nil {
		return nil, err
	}
	p, err := project.Find(ctx, c, id, printComposeEvents(log))
	if err != nil {
		return nil, err
	}
	p.Pinned = m.flags.Name != ""
	return p, nil
}

// tenantClient limits an operator's client to one tenant.
func tenantClient(ctx context.Context, c *client.Client) (*client.Client, error) {
	tenant, err := actingTenant(ctx, c, nil)
	return c.ForTenant(tenant), err
}

// composeName is the name of a service in its Compose file.
func composeName(s api.Service) string { return nouns.LocalName(s) }

func where[T any](items []T, holds func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !holds(item) })
}

// completeServices offers the services that the cluster has of the project.
func (m *composer) completeServices(run *cli.Context) {
	var cancel context.CancelFunc
	run.Context, cancel = context.WithTimeout(run.Context, lookupTimeout)
	defer cancel()
	_ = m.inProject(func(_ context.Context, p *project.Project, _ []string, streams terminal.Streams) error {
		return printLines(streams, namesOf(p.Services, composeName))
	})(run) // completion prints no errors
}

func (m *composer) completeFromFiles(run *cli.Context) {
	if files := m.outline(run); files != nil {
		_ = printLines(terminal.StreamsOf(run), namesOf(files.Files.Services, func(s config.Service) string { return s.Aliases[0] }))
	}
}
