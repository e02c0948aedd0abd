package terminal

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/templates"
)

const help = "help"

// helpCommand stands in lists; `read` takes it for the flag --help.
func helpCommand() *cli.Command {
	return &cli.Command{Name: help, Usage: "Show the help of a command"}
}

// page is what the template of the help sees.
type page struct {
	Title, Examples, Usage, Description string
	Aliases                             []string
	Sections                            []section
	Flags, Shared                       []entry // Shared are flags of the commands above, too
}

// Section is a heading in a program's help, and the names of the commands under it.
type Section struct {
	Heading  string
	Commands []string
}

// section is a Section as the template sees it.
type section struct {
	Heading  string
	Commands []entry
}

// entry is a command or a flag, and what it does.
type entry struct{ Name, Text string }

func (p *program) help(l *line) error {
	command := l.command()
	about := page{
		Title: command.Usage, Examples: command.UsageText, Usage: l.usage(), Description: command.Description, Aliases: command.Aliases,
		Sections: l.sections(),
	}
	own := []cli.Flag{helpFlag}
	if len(l.path) == 1 {
		own = append(own, versionFlag)
	}
	about.Flags = flagEntries(append(visible(command.Flags), own...))
	about.Shared = slices.DeleteFunc(flagEntries(l.inherited()), func(e entry) bool { return slices.Contains(about.Flags, e) })
	text, err := templates.Render("terminal/help.txt", about)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(p.app.Writer, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, text)
	return table.Flush()
}

// sections groups the subcommands. Those that no section of the hints lists come first.
func (l *line) sections() (sections []section) {
	rest := l.command().VisibleCommands()
	if len(l.path) == 1 {
		for _, s := range l.program.hints.Sections {
			var listed, others []*cli.Command
			for _, command := range rest {
				if slices.Contains(s.Commands, command.Name) {
					listed = append(listed, command)
				} else {
					others = append(others, command)
				}
			}
			sections, rest = append(sections, section{s.Heading, commandEntries(listed)}), others
		}
	}
	sections = slices.Insert(sections, 0, section{"Commands", commandEntries(rest)})
	return slices.DeleteFunc(sections, func(s section) bool { return len(s.Commands) == 0 })
}

// inherited returns the visible flags that the command takes from its parents. A parent with an
// action shares only its output flags and --config.
func (l *line) inherited() (flags []cli.Flag) {
	for _, parent := range l.path[:len(l.path)-1] {
		for _, flag := range visible(parent.Flags) {
			if isGroup(parent) || slices.Contains([]string{"output", "template", "config"}, flag.Names()[0]) {
				flags = append(flags, flag)
			}
		}
	}
	return flags
}

// commandEntries has those of one category in one entry, which has its name for a text.
func commandEntries(commands []*cli.Command) (entries []entry) {
	at := map[string]int{}
	for _, command := range commands {
		if i, found := at[command.Category]; found && command.Category != "" {
			entries[i].Name += ", " + command.Name
			continue
		}
		at[command.Category] = len(entries)
		text := command.Usage
		if command.Category != "" {
			text = command.Category
		}
		entries = append(entries, entry{command.Name, text})
	}
	return entries
}

func flagEntries(flags []cli.Flag) (entries []entry) {
	for _, flag := range flags {
		value, text := describe(flag)
		names := flag.Names()
		name := "    " + written(names[0])
		if short := slices.IndexFunc(names, func(name string) bool { return len(name) == 1 }); short >= 0 {
			name = written(names[short]) + ", " + written(names[0])
		}
		entries = append(entries, entry{strings.TrimRight(name+" "+value, " "), text + standard(flag)})
	}
	return entries
}

// standard is the value that a flag has where it is not given, if that says something.
func standard(flag cli.Flag) string {
	documented, ok := flag.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	switch value := strings.Trim(documented.GetDefaultText(), `"`); value {
	case "", "0", "0s", "false":
		return ""
	default:
		return " (default " + strings.Replace(value, "m0s", "m", 1) + ")"
	}
}

// Together puts commands on one line of the help.
func Together(what string, commands ...*cli.Command) []*cli.Command {
	for _, command := range commands {
		command.Category = what
	}
	return commands
}
