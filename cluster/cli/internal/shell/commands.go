package shell

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// notInShell are the commands that run daemons or change this machine.
var notInShell = []string{
	"shell", "init", "join", "leave", "simulate", "start controller", "stop controller", "store restore",
	"edge create", "edge join", "edge exit",
}

// Line is what [Shell.Adapt] needs from the commands of one line.
type Line struct {
	Selection      *client.Selection // the destination of the line's flags
	CompleteTenant cli.BashCompleteFunc
	CheckTenant    cli.ActionFunc // fails unless the argument is a tenant that the caller can see
}

// Adapt prepares the commands of one line. It adds use and exit, refuses the commands that change
// this machine, and makes the line inherit the shell's selection.
func (sh *Shell) Adapt(app *cli.App, line Line) {
	app.Usage = `Type a command, with or without "ciao". Tab completes, and Ctrl-R searches the history`
	app.UsageText = "  start specs.json\n  list\n  exec -it web sh\n  help create instance"
	app.Before = func(run *cli.Context) error {
		if run.Args().First() != "login" { // its flags describe the new login
			*line.Selection = inherit(*line.Selection, sh.selection, run.IsSet("admin"))
		}
		return nil
	}
	app.Commands = append(app.Commands, sh.use(line), sh.exit())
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

func (sh *Shell) exit() *cli.Command {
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

func (sh *Shell) use(line Line) *cli.Command {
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
			BashComplete: line.CompleteTenant,
			Action: func(run *cli.Context) error {
				if !run.Args().Present() {
					sh.selection = sh.initial
					return nil
				}
				if err := line.CheckTenant(run); err != nil {
					return err
				}
				sh.selection = *line.Selection // flags such as --admin give access to the tenant
				sh.selection.Tenant = run.Args().First()
				return nil
			},
		}},
	}
}

// inherit fills in what the flags of a line leave open from the shell's selection. The shell's
// flags rank as variables do in [client.Lookup].
func inherit(line, shell client.Selection, adminGiven bool) client.Selection {
	if line.Context != "" && line.Context != shell.Context {
		return line // the shell's flags belong to another cluster
	}
	if line.Controller == "" && line.Certificate == "" {
		line.Context = shell.Context
	}
	if !adminGiven {
		line.Admin, line.Tenant = shell.Admin, cmp.Or(line.Tenant, shell.Tenant)
	}
	line.Controller = cmp.Or(line.Controller, shell.Controller)
	line.Certificate = cmp.Or(line.Certificate, shell.Certificate)
	line.CA = cmp.Or(line.CA, shell.CA)
	return line
}
