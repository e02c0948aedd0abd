package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const agentsOwnFlags = "`--` before the agent's own flags"

// hints complete the values of flags, and help people who know Lima, Multipass, Vagrant or Docker.
var hints = terminal.Hints{
	Selectors: []string{"resume"},
	Values: map[string]cli.BashCompleteFunc{
		"accel": terminal.Words(accelerators...), "image": terminal.Words("auto", "build", "download"),
		"network": func(run *cli.Context) { new(command).complete(run, (*instance.Manager).Networks) },
	},
	Command: terminal.Others(map[string]string{
		"new": "create", "add": "create", "boot": "start", "pause": "suspend", "hibernate": "suspend", "save": "suspend",
		"halt": "stop", "shutdown": "stop", "kill": "quit", "poweroff": "quit", "destroy": "delete", "remove": "delete",
		"ps": "instances", "inspect": "status", "show": "status", "describe": "status",
		"find": "workloads list", "templates": "workloads list", "transfer": "copy", "scp": "copy", "push": "copy", "pull": "copy -t",
		"enter": "connect", "attach": "connect", "login": "connect", "rescue": "console", "install": "setup", "check": "doctor",
		"validate": "workloads check", "lint": "workloads check", "explain": "workloads explain",
	}),
	Flags: map[string]string{
		"agent *": agentsOwnFlags, "agent -c": agentsOwnFlags, "agent -m": agentsOwnFlags, "agent -p": "`-- PROMPT`",
		"--memory": "--mem", "-m": "--mem", "--cpu": "--cpus", "-c": "--cpus", "-d": "--disk", "-n": "--name", "--publish": "--port", "-p": "--port",
		"--volume": "--mount", "-v": "--mount", "--format": "-f TEMPLATE or -o json", "--json": "-o json", "-q": "-f '{{.name}}'", "-u": "`sudo -u` before the command", "--user": "`sudo -u` before the command",
	},
}

// overSSH returns the run command for an ssh-style line such as "ssh vm1 uptime", or "".
func overSSH(args []string) string {
	if len(args) < 3 || !slices.Contains([]string{"connect", "shell", "ssh"}, args[0]) || strings.HasPrefix(args[1], "-") {
		return ""
	}
	command := args[2:]
	if flag, _, _ := strings.Cut(command[0], "="); slices.Contains([]string{"-A", "--forward-agent", "-e", "--env", "--vm"}, flag) {
		return "" // the parser reports anything that follows
	}
	if command[0] == "--" {
		command = command[1:]
	}
	if len(command) == 0 || command[0] == "-h" || command[0] == "--help" {
		return ""
	}
	return "ccloudvm run " + args[1] + " -- " + guest.Quote(command...)
}
