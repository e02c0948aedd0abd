// Package composecmd has the commands of `ciao compose`. They parse the flags of Docker Compose,
// call package project, and print the results.
package composecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// An Action is the work of a command once it is connected.
type Action = func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error

// Session is what the commands need from the rest of the command line.
type Session struct {
	Host   host.Commands    // for the environment and the working directory
	Output *terminal.Output // the format of results
	Purge  func() cli.Flag  // returns --purge, which applies to the client of Connected

	Settings  func() (client.Config, error)  // returns the selected cluster
	Client    func() (*client.Client, error) // connects to it
	Connected func(Action) cli.ActionFunc    // connects, and prints names instead of ids

	// Hint adds similar names to a not-found error about the resource ref of a kind.
	Hint func(ctx context.Context, c *client.Client, kind, ref string, err error) error
}

// composer is a session plus the flags that all compose subcommands share.
type composer struct {
	Session
	flags compose.Options
	files *compose.Project // their outline, once it has been read

	verbosity verbosity
	orphans   bool // commands without arguments include the services that have left the files
}

// Command returns `ciao compose`.
func (s Session) Command() *cli.Command {
	m := &composer{Session: s}
	m.Connected = func(do Action) cli.ActionFunc { return s.Connected(m.verbosity.apply(do)) }
	f := &m.flags
	root := &cli.Command{
		Name: "compose", Usage: "Run Docker Compose projects: up, ps, logs, exec, down, …",
		UsageText: "  ciao compose up\n  ciao compose -p shop logs -f web",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this Compose `FILE`, or - for standard input; may be repeated"}, &f.Files),
			&cli.StringFlag{Name: "project-name", Aliases: []string{"p"}, Destination: &f.Name, Action: terminal.NotEmpty("project-name"), Usage: "`NAME` of the project; its directory's by default"},
			&cli.StringFlag{Name: "project-directory", Destination: &f.Directory, Usage: "base `PATH` of relative paths (default: the first file's)"},
			terminal.Repeated(&cli.StringFlag{Name: "env-file", Usage: "read variables from this `FILE` instead of .env; may be repeated"}, &f.EnvFiles),
			terminal.Repeated(&cli.StringFlag{Name: "profile", Usage: "enable the services of this `PROFILE`; may be repeated"}, &f.Profiles),
			choiceFlag("ansi", &m.verbosity.ansi, "auto", "always", "never"),
			choiceFlag("progress", &m.verbosity.progress, "auto", "tty", "plain", "quiet"),
		},
		Subcommands: slices.Concat(
			terminal.Together("Create or update the project's services; watch then sends them your edits", m.up(), m.watch()),
			[]*cli.Command{m.scale(), m.rollBack(), m.down(), m.oneOff()},
			terminal.Together("Pull or build the images of services; the next up uses them", m.pull(), m.build()),
			[]*cli.Command{m.config()},
			terminal.Together("List the project's instances, or their images", m.ps(), m.images()),
			[]*cli.Command{m.ls()},
			terminal.Together("Print the logs of services, or wait for their exit codes", m.logs(), m.wait()),
			terminal.Together("Run a command in a service, or copy files to or from it", m.exec(), m.cp()),
			terminal.Together("Stop services, or start them again; they keep their files and ports", m.stop(), m.start()),
			[]*cli.Command{m.restart()},
			terminal.Together("Kill services or send them a signal; delete stopped services", m.kill(), m.rm()),
			[]*cli.Command{m.port(), version()},
		),
	}
	addIgnoredFlags(root)
	return root
}

// options adds the process's environment, input and working directory to the flags.
func (m *composer) options(run *cli.Context, services []string) (options compose.Options, err error) {
	for _, name := range m.flags.EnvFiles {
		if _, err := os.Stat(name); err != nil && strings.Contains(name, "=") { // the variables may be secret
			return options, terminal.Usage("--env-file: cannot open the file; check that you gave its path, and not its content")
		}
	}
	options = m.flags
	options.Services, options.Environ, options.Stdin = services, m.Host.Environ(), run.App.Reader
	// The variables that a project uses are stored with its source, which all members can read.
	options.Environ = compose.EnvironFor(m.selectedController(), redact.Logins(options.Environ))
	options.WorkingDir, err = m.Host.Getwd()
	return options, err
}

// selectedController returns the host:port of the selected cluster, or "" if there is none.
func (m *composer) selectedController() string {
	if settings, err := m.Settings(); err == nil {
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
	files, err := terminal.Interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
	if err == nil {
		m.verbosity.applyToBuilds(files)
	}
	return files, err
}

// outline returns the outline of the files, or nil if they cannot be read. It includes the services
// of all profiles, unless inProfiles has already read the files.
func (m *composer) outline(run *cli.Context) *compose.Project {
	if options, err := m.options(run, nil); err == nil && m.files == nil {
		options.Stdin, options.Profiles = strings.NewReader(""), []string{"*"}
		m.files, _ = terminal.Interruptible(run.Context, func() (*compose.Project, error) { return compose.Outline(run.Context, options) })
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
		id, err := terminal.Interruptible(run.Context, func() (id compose.Identity, err error) {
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
		return m.Connected(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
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
	p, err := project.Find(ctx, c, id, m.withOwnFlags(m.verbosity.filter(printProjectEvents(log))))
	if err != nil {
		return nil, err
	}
	p.Pinned = m.flags.Name != ""
	return p, nil
}

// tenantClient limits an operator's client to one tenant.
func tenantClient(ctx context.Context, c *client.Client) (*client.Client, error) {
	tenant, err := nouns.ActingTenant(ctx, c)
	return c.ForTenant(tenant), err
}

// completeServices offers the services that the cluster has of the project.
func (m *composer) completeServices(run *cli.Context) {
	var cancel context.CancelFunc
	run.Context, cancel = context.WithTimeout(run.Context, terminal.LookupTimeout)
	defer cancel()
	_ = m.inProject(func(_ context.Context, p *project.Project, _ []string, streams terminal.Streams) error {
		return printLines(streams, lists.Map(p.Services, nouns.LocalName))
	})(run) // completion prints no errors
}

func (m *composer) completeFromFiles(run *cli.Context) {
	if files := m.outline(run); files != nil {
		_ = printLines(terminal.StreamsOf(run), serviceNames(files))
	}
}

// Declares reports whether the Compose files of the working directory have a service.
func (s Session) Declares(run *cli.Context, service string) bool {
	return (&composer{Session: s}).declares(run, service)
}

// Find reads a project from the cluster, and discards its events.
func Find(ctx context.Context, c *client.Client, id compose.Identity) (*project.Project, error) {
	return new(composer).find(ctx, c, id, io.Discard)
}

// serviceNames returns the names that the services have in the Compose files, in start order.
func serviceNames(files *compose.Project) []string {
	return lists.Map(files.Files.Services, func(s config.Service) string { return s.Aliases[0] })
}
