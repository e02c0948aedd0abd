package cli

import (
	"context"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lineedit"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// notInShell are the commands that run daemons or change this machine.
var notInShell = []string{
	"shell", "init", "join", "leave", "simulate", "start controller", "stop controller", "store restore",
	"edge create", "edge join", "edge exit",
}

// app returns the command tree for one line.
func (sh *shell) app() (*cli.App, terminal.Hints) {
	return sh.appOf(&session{host: sh.host, shell: sh})
}

func (sh *shell) appOf(s *session) (*cli.App, terminal.Hints) {
	app := s.app(sh.version)
	app.Usage = `Type a command, with or without "ciao". Tab completes, and Ctrl-R searches the history`
	app.UsageText = "  start specs.json\n  list\n  exec -it web sh\n  help create instance"
	app.Before = func(run *cli.Context) error {
		if run.Args().First() != "login" { // its flags describe the new login
			s.config = inherit(s.config, sh.selection, run.IsSet("admin"))
		}
		return nil
	}
	s.addTaskCommands(app)
	app.Commands = append(app.Commands, s.use(), sh.exit())
	for _, path := range notInShell {
		if command := commandAt(app, path); command != nil {
			*command = *refused(command.Name, path)
		}
	}
	for _, daemon := range commandAt(app, "run").Subcommands {
		*daemon = *refused(daemon.Name, "run "+daemon.Name)
	}
	for _, command := range app.Commands { // their shared line of the help describes refused commands
		if command.Name == "web" || command.Name == "edge" {
			command.Category = ""
		}
	}
	hints := s.hints()
	hints.Implied = impliedNoun
	return app, hints
}

// commandAt returns the command with these space-separated names, or nil.
func commandAt(app *cli.App, path string) *cli.Command {
	command := &cli.Command{Subcommands: app.Commands}
	for name := range strings.FieldsSeq(path) {
		if command = command.Command(name); command == nil {
			break
		}
	}
	return command
}

func refused(name, path string) *cli.Command {
	err := terminal.Usage("`ciao %s` runs daemons or changes this machine, so it does not work in the shell; exit first, or use another terminal", path)
	if path == "shell" {
		err = terminal.Usage("this is already `ciao shell`; for a shell inside an instance, use `exec -it INSTANCE sh`")
	}
	return &cli.Command{
		Name:            name,
		ArgsUsage:       "[ARGUMENT…]",
		Usage:           err.Error(),
		Hidden:          true,
		SkipFlagParsing: true,
		Action:          func(*cli.Context) error { return err },
	}
}

func (sh *shell) exit() *cli.Command {
	return &cli.Command{
		Name:      "exit",
		Aliases:   []string{"quit"},
		ArgsUsage: "[CODE]",
		Usage:     "Leave the shell; so do quit and Ctrl-D",
		UsageText: "  exit\n  exit 1",
		Action: func(run *cli.Context) error {
			code, err := strconv.ParseUint(run.Args().First(), 10, 8)
			if err != nil && run.Args().Present() {
				return terminal.Usage("the exit code must be a number from 0 to 255")
			}
			sh.exited = true
			return terminal.Silent(exit.Status(code))
		},
	}
}

func (s *session) use() *cli.Command {
	const usage = "Act for a tenant in the following commands"
	return &cli.Command{
		Name:      "use",
		Usage:     usage,
		UsageText: "  use tenant blue",
		Subcommands: []*cli.Command{{
			Name:         "tenant",
			ArgsUsage:    "[TENANT]",
			Usage:        usage + "; without one, return to the default",
			UsageText:    "  use tenant blue\n  use tenant green --admin\n  use tenant",
			BashComplete: s.complete(tenants),
			Action: func(run *cli.Context) error {
				if !run.Args().Present() {
					s.shell.selection = s.shell.initial
					return nil
				}
				return s.user(s.useTenant)(run)
			},
		}},
	}
}

// useTenant also keeps the flags of its line, such as --admin, which give access to the tenant.
func (s *session) useTenant(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) error {
	if _, err := c.ForTenant("").Tenant(ctx, args[0]); err != nil {
		return tenants.hint(ctx, c, args[0], err)
	}
	s.shell.selection = s.config
	s.shell.selection.Tenant = args[0]
	return nil
}

// complete completes the word before the cursor, as the completion scripts of other shells do.
func (sh *shell) complete(ctx context.Context, before string) lineedit.Completions {
	words, start := sh.dialect.Last(before)
	if len(words) == 0 {
		return lineedit.Completions{}
	}
	begun := words[len(words)-1]
	args := append(withoutProgram(words[:len(words)-1]), begun)
	flag := ""
	if name, value, found := strings.Cut(begun, "="); found && strings.HasPrefix(name, "-") {
		flag, begun = name+"=", value
	}
	app, hints := sh.app()
	found, files := terminal.Complete(ctx, app, args, hints)
	if len(found) == 0 && begun != "" && strings.Trim(begun, "0123456789abcdef-") == "" {
		app, hints = sh.appOf(&session{host: sh.host, shell: sh, offerIDs: true})
		found, _ = terminal.Complete(ctx, app, args, hints)
	}
	if files {
		found = append(found, lineedit.Files(begun, sh.dialect.Path)...)
	}
	found = unique(found)
	sorting.Sort(found, nouns.ByName(func(word string) string { return word }))
	return lineedit.Completions{
		Start:  start,
		Words:  found,
		Escape: func(word string) string { return flag + sh.dialect.Escape(word) },
	}
}
