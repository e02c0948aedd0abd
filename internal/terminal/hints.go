package terminal

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"
)

// Hints help people while they type.
type Hints struct {
	// Values complete the values of flags, by the flag's long name.
	Values map[string]cli.BashCompleteFunc
	// Command returns the command line that does here what the words mean in other tools, without
	// the program's name; empty is none.
	Command func(words []string) string
	// Flags are flags of other tools and what to use here, all with their hyphens. A key such as
	// "compose run -v" is for that command alone, and goes first. A text that begins with a flag is
	// shown only for commands that have this flag. "COMMAND *" is for all other unknown flags.
	Flags map[string]string
	// Sections list some of the program's commands under headings of their own in its help.
	Sections []Section
	// Selectors are the long names of the flags that select what a command acts on. All commands
	// refuse an empty value for them, which would select everything or a default.
	Selectors []string
	// Confidential lists the commands that handle secrets by their last word, such as "secret".
	// Their errors never print an extra argument, or a NAME=VALUE given instead of a NAME.
	Confidential []string
	// Verbatim reports whether all that follows a command's first arguments is an argument too,
	// even if it looks like a flag. command includes the program's name.
	Verbatim func(command string, arguments []string) bool
	// Resolve returns the name of the flag that was meant, where that depends on its position or
	// value, and otherwise its own name. An error refuses the line.
	Resolve func(Typed) (string, error)
	// Implied returns the subcommand that a top-level command means if it is followed by args,
	// which do not begin with one and may be empty. "" is none.
	Implied func(command string, args []string) string
}

// Typed is a flag on a command line, for [Hints.Resolve].
type Typed struct {
	Command string // without the program's name
	Name    string // with its hyphens
	Value   string
	Early   bool // it precedes the command's last word
}

// destroying are commands and flags that are never proposed: who follows a proposal without a
// second look must lose nothing.
var destroying = []string{"delete", "remove", "revoke", "quit", "cleanup", "evacuate", "freeze", "partition", "force", "all", "lost", "discard-data", "restore", "prune"}

// unknownFlag names what was meant, if that can be told.
func (l *line) unknownFlag(name string) error {
	hint := ""
	if use := l.flagHint(name); use != "" {
		hint = "; use " + use
	} else if near := l.nearFlags(name); len(near) > 0 {
		hint = "; did you mean " + strings.Join(near, " or ") + "?"
	} else if use := l.flagHint("*"); use != "" {
		hint = "; use " + use
	}
	return Usage("unknown flag: %s%s; `%s --help` shows the flags", name, hint, l.name())
}

// flagHint returns the entry of Hints.Flags for a flag, unless this command cannot follow it.
func (l *line) flagHint(name string) string {
	_, command, _ := strings.Cut(l.name(), " ")
	use := cmp.Or(l.program.hints.Flags[command+" "+name], l.program.hints.Flags[name])
	flag, _, _ := strings.Cut(strings.Replace(use, ",", " ", 1), " ")
	usable := &cli.Command{Flags: slices.Concat(l.inherited(), l.command().Flags)}
	if strings.HasPrefix(flag, "-") && flagOf(usable, flag) == nil && below(l.command(), flag) == nil {
		return ""
	}
	return use
}

func (l *line) nearFlags(name string) (near []string) {
	if !strings.HasPrefix(name, "--") {
		return nil
	}
	var names []string
	for _, flag := range slices.Concat(l.inherited(), visible(l.command().Flags)) {
		if long := flag.Names()[0]; !slices.Contains(destroying, long) {
			names = append(names, long)
		}
	}
	for _, long := range Misspelt(strings.TrimPrefix(name, "--"), names) {
		near = append(near, "--"+long)
	}
	return near
}

// unknown names what was meant by words that no command has, if that can be told.
func (l *line) unknown(words []string) error {
	hint := "`" + l.name() + " --help` lists the choices"
	var names []string
	for _, below := range l.command().VisibleCommands() {
		if !slices.Contains(destroying, below.Name) {
			names = append(names, below.Names()...)
		}
	}
	near := l.once(Misspelt(words[0], names))
	said := append(strings.Fields(l.name())[1:], words...)
	if at := slices.IndexFunc(said, func(word string) bool { return strings.HasPrefix(word, "-") }); at >= 0 {
		said = said[:at]
	}
	switch use := l.program.meant(said); {
	case l.runsOrDescends() && len(near) == 0 && slices.ContainsFunc(l.flags, func(g given) bool { return flagOf(l.command(), g.name) != nil }):
		hint = "put -- before the command that it should run"
	case use != "":
		hint = "use `" + l.program.app.Name + " " + use + "`"
	case len(near) > 0:
		hint = "did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usage("%s has no command %q; %s", l.name(), words[0], hint)
}

// Misspelt returns the commands or flags of which word may be a misspelling or the beginning. It is
// stricter than [Nearest], because a word that merely looks alike, such as --port for --sort,
// usually means something else.
func Misspelt(word string, names []string) []string {
	lower := strings.ToLower(word)
	if lower == "" {
		return nil
	}
	limit := 2 // letters added and left out, so a wrong letter or a swapped pair counts twice
	if len(lower) > 7 {
		limit = 3
	}
	return Nearest(word, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		name = strings.ToLower(name)
		shuffled := slices.Equal(slices.Sorted(slices.Values([]byte(name))), slices.Sorted(slices.Values([]byte(lower))))
		near := name[0] == lower[0] && (shuffled || smetrics.WagnerFischer(lower, name, 1, 1, 2) <= limit)
		return !near && !strings.HasPrefix(name, lower)
	}))
}

// once leaves one name of each command.
func (l *line) once(names []string) (left []string) {
	seen := map[*cli.Command]bool{}
	for _, name := range names {
		if command := l.command().Command(name); !seen[command] {
			seen[command] = true
			left = append(left, name)
		}
	}
	return left
}

// meant is what Hints.Command says, if there is such a command.
func (p *program) meant(words []string) string {
	if p.hints.Command == nil || len(words) == 0 {
		return ""
	}
	use := p.hints.Command(words)
	command := p.root
	for _, word := range strings.Fields(use) {
		below := command.Command(word)
		if below == nil {
			break
		}
		command = below
	}
	if command == p.root || isGroup(command) {
		return ""
	}
	return use
}

// Others makes a Hints.Command of what other tools call commands.
func Others(names map[string]string) func(words []string) string {
	return func(words []string) string {
		if name := names[words[0]]; name != "" {
			return strings.Join(append([]string{name}, words[1:]...), " ")
		}
		return ""
	}
}
