package terminal

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Reference describes a program or a command for the manual. It has the content of the help.
type Reference struct {
	Name                                string // with the program, as in "ciao compose up"
	Title, Examples, Usage, Description string
	Aliases                             []string
	// Group is set if the command has no action. All commands below it take its flags.
	Group    bool
	Flags    []FlagReference // without --help, --version and the flags of the groups above
	Commands []Reference     // sorted by name
}

// FlagReference is a flag as the help shows it, such as "-o, --output FORMAT", and its description.
type FlagReference struct{ Name, Text string }

// Describe returns the reference of a program and its visible commands. It uses up the app.
func Describe(app *cli.App) Reference {
	p := prepare(app, Hints{})
	return (&line{program: p, path: []*cli.Command{p.root}}).reference()
}

func (l *line) reference() Reference {
	command := l.command()
	r := Reference{
		Name: l.name(), Title: command.Usage, Examples: command.UsageText, Usage: l.usage(),
		Description: command.Description, Aliases: command.Aliases, Group: isGroup(command),
	}
	ofGroup := func(flag cli.Flag) bool {
		return slices.ContainsFunc(l.path, func(parent *cli.Command) bool { return isGroup(parent) && slices.Contains(parent.Flags, flag) })
	}
	for _, e := range flagEntries(append(visible(command.Flags), slices.DeleteFunc(l.inherited(), ofGroup)...)) {
		if flag := (FlagReference{strings.TrimSpace(e.Name), e.Text}); !slices.Contains(r.Flags, flag) {
			r.Flags = append(r.Flags, flag)
		}
	}
	for _, below := range command.VisibleCommands() {
		r.Commands = append(r.Commands, (&line{program: l.program, path: append(slices.Clone(l.path), below)}).reference())
	}
	slices.SortFunc(r.Commands, func(a, b Reference) int { return strings.Compare(a.Name, b.Name) })
	return r
}
