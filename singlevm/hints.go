package singlevm

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// userCommand returns a command of singlevm for this cluster, as the user must type it.
func (l Layout) userCommand(arguments string) string {
	command := hint.Program("singlevm") + " " + arguments
	if l.Root != DefaultDirectory {
		command += " --directory " + terminal.Quote(l.Root)
	}
	return command
}

// command is like userCommand, for a command that needs root.
func (l Layout) command(format string, args ...any) string {
	return hint.Sudo(l.userCommand(fmt.Sprintf(format, args...)))
}

// installCommand returns the command that installs what is missing.
func installCommand() string { return Layout{DefaultDirectory}.command("install") }

// startCommand returns the shell command that restarts a stopped cluster.
func (l Layout) startCommand() string {
	if supervise.SystemdRuns() {
		return l.command("setup")
	}
	return installCommand() + " && " + l.command("setup") // install also starts Docker
}

// imageAdvice ends the message about an image that could not be built. It is empty unless the
// install command would provide all that is missing.
func imageAdvice() string {
	missing := packages.Missing(packages.Machines)
	if len(missing) == 0 || slices.ContainsFunc(missing, func(n packages.Need) bool { return !n.Installable() }) {
		return ""
	}
	return "; `" + installCommand() + "` installs what is needed"
}

// nextSteps returns commands that work in this order, also when pasted with their comments.
func (l Layout) nextSteps() string {
	env := `eval "$(` + l.userCommand("env") + `)"`
	width := max(len(env), len(l.command("cleanup")))
	line := func(command, comment string) string { return fmt.Sprintf("  %-*s   # %s", width, command, comment) }
	return line(l.command("verify"), "test it\n") +
		line(env, "use it as tenant blue, or add green after env\n") +
		"  ciao create instance busybox --instances 2 --wait\n  ciao list instances\n" +
		line(l.command("cleanup"), "remove all of it")
}
