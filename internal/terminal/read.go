package terminal

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// line is a command line while it is read.
type line struct {
	program *program
	path    []*cli.Command // from the program down to the command
	flags   []given
	words   []string // the arguments
	behind  []string // what stands behind a --, or belongs to a command that this one runs
	split   bool     // there is something behind
	open    *given   // the last flag, if its value is missing
}

// given is a flag as it was typed.
type given struct {
	name     string // with its hyphens
	value    string
	hasValue bool
	apart    bool     // the value is a word of its own
	depth    int      // the length of the path when it was typed
	ofGroup  cli.Flag // the group's flag of this name, if it was typed before the group's subcommand
}

// read takes a command line apart. Flags may stand anywhere. Where a command runs another one
// (COMMAND in its ArgsUsage), everything from that one's first word on belongs to it.
func (p *program) read(ctx context.Context, args []string) (*line, error) {
	l, err := p.scan(ctx, args)
	if err == nil && l.open != nil {
		err = Usage("%s needs a value; `%s --help` shows the flags", l.open.name, l.name())
	}
	if err != nil {
		return nil, err
	}
	if !l.has(helpFlag) {
		l.imply(l.behind)
	}
	// Only now is the command known to which flags before it belong.
	for i, g := range l.flags {
		if g.name, err = l.resolve(g); err != nil {
			return nil, err
		}
		l.flags[i] = g
		flag := l.meant(g)
		if flag == nil {
			return nil, l.unknownFlag(g.name)
		}
		if g.apart && !takesValue(flag) {
			l.words = slices.Insert(l.words, 0, g.value)
			l.flags[i].hasValue = false
		}
	}
	return l, nil
}

// resolve applies Hints.Resolve.
func (l *line) resolve(g given) (string, error) {
	if l.program.hints.Resolve == nil {
		return g.name, nil
	}
	_, command, _ := strings.Cut(l.name(), " ")
	return l.program.hints.Resolve(Typed{Command: command, Name: g.name, Value: g.value, Early: g.depth < len(l.path)})
}

// repeated returns the names of the flags that take one value and were given more than once.
func (l *line) repeated() (names []string) {
	count := map[cli.Flag]int{}
	for _, g := range l.flags {
		flag := l.meant(g)
		if count[flag]++; count[flag] == 2 && takesValue(flag) && !takesSeveral(flag) {
			names = append(names, written(flag.Names()[0]))
		}
	}
	return names
}

// scan reads a line that need not be finished.
func (p *program) scan(ctx context.Context, args []string) (*line, error) {
	l := &line{program: p, path: []*cli.Command{p.root}}
	for len(args) > 0 {
		var err error
		switch arg := args[0]; {
		case l.command().SkipFlagParsing:
			l.behind, l.split, args = args, true, nil
		case arg == "--":
			l.behind, l.split, args = args[1:], true, nil
		case p.hints.Verbatim != nil && p.hints.Verbatim(l.name(), l.words):
			l.behind, l.split, args = args, true, nil
		case len(arg) > 1 && arg[0] == '-':
			args, err = l.flag(args)
		case l.typeset(arg) != "":
			err = Usage("%s begins with a typographic dash: type %s", Quote(arg), l.typeset(arg))
		case len(l.command().Subcommands) > 0:
			args, err = l.descend(args)
		case l.runs(ctx, args):
			l.behind, l.split, args = args, true, nil
		default:
			l.words, args = append(l.words, arg), args[1:]
		}
		if err != nil {
			return l, err
		}
	}
	return l, nil
}

func (l *line) command() *cli.Command { return l.path[len(l.path)-1] }

// name is the command with the program and all between them.
func (l *line) name() string {
	names := make([]string, len(l.path))
	for i, command := range l.path {
		names[i] = command.Name
	}
	return strings.Join(names, " ")
}

// descend goes on with the command that the first word names.
func (l *line) descend(args []string) ([]string, error) {
	top := len(l.path) == 1
	switch below := l.command().Command(args[0]); {
	case top && args[0] == "version":
		l.flags = append(l.flags, given{name: "--version"})
		return nil, nil
	case below == nil && l.imply(args):
		return args, nil
	case below == nil:
		return nil, l.unknown(args)
	case top && below.Name == help: // help list nodes is list nodes --help
		l.flags = append(l.flags, given{name: "--help"})
	default:
		l.path = append(l.path, below)
	}
	return args[1:], nil
}

// imply descends to the subcommand that the hints imply before args, if there is one.
func (l *line) imply(args []string) bool {
	if len(l.path) != 2 || l.program.hints.Implied == nil {
		return false
	}
	below := l.command().Command(l.program.hints.Implied(l.command().Name, args))
	if below != nil {
		l.path = append(l.path, below)
	}
	return below != nil
}

// runs says whether the first word left is that of a command that this one runs.
func (l *line) runs(ctx context.Context, args []string) bool {
	own, runs := l.own()
	switch {
	case !runs || !optionalName(own):
		return runs && len(l.words) >= len(own)
	case slices.Contains(l.program.names(ctx, l.path), slices.Concat(l.words, args)[0]):
		return len(l.words) == 1
	}
	return !slices.Contains(args, "--")
}

// flag takes a flag, or several short ones behind one hyphen, with the value of the last.
func (l *line) flag(args []string) ([]string, error) {
	name, value, hasValue := strings.Cut(args[0], "=")
	if long := "-" + name; len(name) > 2 && name[1] != '-' && l.find(long) != nil {
		name = long // as with go test: -run X
	}
	if strings.HasPrefix(name, "--") {
		return l.take(given{name: name, value: value, hasValue: hasValue}, args[1:])
	}
	for at := 1; ; at++ {
		g, rest := given{name: "-" + args[0][at:at+1]}, args[0][at+1:]
		if flag := l.find(g.name); rest != "" && (flag != nil && takesValue(flag) || rest[0] == '=') {
			g.value, g.hasValue, rest = strings.TrimPrefix(rest, "="), true, ""
		}
		if rest == "" {
			return l.take(g, args[1:])
		}
		if _, err := l.take(g, nil); err != nil {
			return nil, err
		}
	}
}

// take adds a flag, with the next word where that is its value.
func (l *line) take(g given, next []string) ([]string, error) {
	flag := l.find(g.name)
	if flag == nil {
		return nil, l.unknownFlag(g.name)
	}
	g.depth = len(l.path)
	if len(l.path) > 1 && isGroup(l.command()) {
		g.ofGroup = flagOf(l.command(), g.name)
	}
	if takesValue(flag) && !g.hasValue {
		if len(next) == 0 {
			l.open = &g
			return nil, nil
		}
		g.value, g.hasValue, g.apart, next = next[0], true, true, next[1:]
	}
	l.flags = append(l.flags, g)
	return next, nil
}

// has says whether a flag was given.
func (l *line) has(flag cli.Flag) bool {
	return slices.ContainsFunc(l.flags, func(g given) bool { return l.meant(g) == flag })
}

// meant returns the flag that was typed. If a group's flag has a value and its subcommand's of the
// same name has none, the position decides, as in `compose -f FILE logs -f`.
func (l *line) meant(g given) cli.Flag {
	flag := l.defined(g.name)
	if takesValue(g.ofGroup) && !takesValue(flag) {
		return g.ofGroup
	}
	return flag
}

// defined finds a flag of the command or of those above it.
func (l *line) defined(name string) cli.Flag {
	for _, command := range slices.Backward(l.path) {
		if flag := flagOf(command, name); flag != nil {
			return flag
		}
	}
	switch {
	case slices.Contains(helpFlag.Names(), strings.TrimLeft(name, "-")):
		return helpFlag
	case len(l.path) == 1 && slices.Contains(versionFlag.Names(), strings.TrimLeft(name, "-")):
		return versionFlag
	}
	return nil
}

// find finds a flag also in the commands below, because flags may stand before the verb. There, one
// that takes a value wins.
func (l *line) find(name string) cli.Flag {
	if flag := l.defined(name); flag != nil {
		return flag
	}
	return below(l.command(), name)
}

func below(command *cli.Command, name string) (best cli.Flag) {
	for _, command := range command.Subcommands {
		flag := flagOf(command, name)
		if flag == nil {
			flag = below(command, name)
		}
		if flag != nil && (best == nil || !takesValue(best)) {
			best = flag
		}
	}
	return best
}

func flagOf(command *cli.Command, name string) cli.Flag {
	for _, flag := range command.Flags {
		if slices.ContainsFunc(flag.Names(), func(known string) bool { return written(known) == name }) {
			return flag
		}
	}
	return nil
}

// ordered is the line for the library up to the arguments: each flag by its first name, behind the
// command that defines it.
func (l *line) ordered() []string {
	var args []string
	for _, command := range l.path {
		args = append(args, command.Name)
		for _, g := range l.flags {
			flag := l.meant(g)
			if !slices.Contains(command.Flags, flag) {
				continue
			}
			text := written(flag.Names()[0])
			if g.hasValue {
				text += "=" + forLibrary(flag, g.value)
			}
			args = append(args, text)
		}
	}
	return append(args, "--")
}
