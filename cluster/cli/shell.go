package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/shell"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) shellCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "shell",
		Usage: "Run commands at a prompt, with history and completion, or from a script",
		UsageText: `  ciao shell
  ciao shell --admin --tenant blue
  ciao shell < setup.ciao`,
		Description: `Type commands without "ciao"; "help" lists them, and Ctrl-D exits. The shell's flags apply to every
line. A script stops at its first error, with that command's exit code.
For a shell inside an instance, use "ciao exec -it INSTANCE sh".`,
		Action: func(run *cli.Context) error {
			if s.catchHangup != nil {
				s.catchHangup()
			}
			s.warnOfEmptyKey(run.App.ErrWriter)
			config, err := s.settings(user)
			if err != nil && s.config.Context != "" {
				return err
			}
			// `ciao context use` in another window must not move this shell to another cluster.
			selection := s.config
			selection.Context = config.Context
			lines := &shellProgram{host: s.host, version: version}
			lines.shell = shell.New(lines, version, selection, terminal.StreamsOf(run))
			return lines.shell.Run(run.Context)
		},
	}
}

// shellProgram implements shell.Program. Each call has a new session.
type shellProgram struct {
	host    host.Commands
	version string
	shell   *shell.Shell
}

func (p *shellProgram) session(selection client.Selection) *session {
	return &session{host: p.host, shell: p.shell, config: selection}
}

func (p *shellProgram) tree() (*session, *cli.App, terminal.Hints) {
	s := p.session(client.Selection{})
	app, hints := s.app(p.version), s.hints()
	s.addTaskCommands(app)
	hints.Implied = impliedNoun
	p.shell.Adapt(app, shell.Line{Selection: &s.config, CompleteTenant: s.complete(tenants), CheckTenant: s.user(checkTenant)})
	return s, app, hints
}

func checkTenant(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) error {
	_, err := c.ForTenant("").Tenant(ctx, args[0])
	return tenants.hint(ctx, c, args[0], err)
}

// Execute implements shell.Program.
func (p *shellProgram) Execute(ctx context.Context, args []string, streams terminal.Streams) error {
	return tree(p.tree).execute(ctx, args, streams)
}

// Commands implements shell.Program.
func (p *shellProgram) Commands(offerIDs bool) (*cli.App, terminal.Hints) {
	s, app, hints := p.tree()
	s.offerIDs = offerIDs
	return app, hints
}

// Settings implements shell.Program.
func (p *shellProgram) Settings(selection client.Selection) (client.Config, error) {
	return p.session(selection).settings(user)
}

// WithClient implements shell.Program.
func (p *shellProgram) WithClient(selection client.Selection, do func(*client.Client) error) error {
	s := p.session(selection)
	c, err := s.client(user)
	if err != nil {
		return err
	}
	defer c.Close()
	return s.suggestAdmin(do(c))
}
