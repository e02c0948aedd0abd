package terminal

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/redact"
)

// argument is one word of an ArgsUsage: NAME, [NAME], NAME… or [NAME…].
type argument struct {
	name              string
	optional, several bool
}

func argumentsOf(usage string) (all []argument) {
	for word := range strings.FieldsSeq(usage) {
		if word == "--" {
			continue
		}
		name, optional := strings.CutPrefix(word, "[")
		name = strings.TrimSuffix(name, "]")
		name, several := strings.CutSuffix(name, "…")
		all = append(all, argument{name, optional, several})
	}
	return all
}

// own are the command's arguments, without the COMMAND… that it runs.
func (l *line) own() (own []argument, runs bool) {
	own = argumentsOf(l.command().ArgsUsage)
	if at := slices.IndexFunc(own, func(a argument) bool { return a.name == "COMMAND" }); at >= 0 {
		return own[:at], true
	}
	return own, false
}

// runsOrDescends says whether the command has both subcommands and a COMMAND… behind a --.
func (l *line) runsOrDescends() bool {
	_, runs := l.own()
	return runs && len(l.command().Subcommands) > 0
}

// optionalName says whether a -- tells the name from the command that follows.
func optionalName(own []argument) bool { return len(own) == 1 && own[0].optional }

// arguments are those for the command's action, if their number is right. Where a name may be left
// out before a COMMAND…, a -- stands between the two. It comes first where there are subcommands.
func (l *line) arguments() ([]string, error) {
	own, runs := l.own()
	switch words := slices.Concat(l.words, l.behind); {
	case len(l.command().Subcommands) == 0:
	case runs: // the -- keeps the library from taking the first word for a subcommand
		return append([]string{"--"}, words...), nil
	case len(words) > 0: // behind a --
		return nil, l.unknown(words)
	}
	if runs && optionalName(own) {
		if err := l.count(l.words, own); err != nil {
			return nil, err
		}
		return slices.Concat(l.words, []string{"--"}, l.behind), l.count(l.behind, []argument{{name: "COMMAND", several: true}})
	}
	all := slices.Concat(l.words, l.behind)
	return all, l.count(all, argumentsOf(l.command().ArgsUsage))
}

// refuseKeysAsPaths rejects a key or a token that is given instead of a path. A command might
// otherwise create a file of that name, or print parts of it.
func (l *line) refuseKeysAsPaths(words []string) error {
	const problem = "%s must be a path, but it contains a private key or a token; save that in a file, and give the file's name"
	isPath := func(called string) bool {
		return slices.Contains([]string{"FILE", "FOLDER", "DIRECTORY", "PATH"}, called)
	}
	for _, g := range l.flags {
		if called, _ := describe(l.meant(g)); isPath(called) && redact.HasKey(g.value) {
			return Usage(problem, g.name)
		}
	}
	own, _ := l.own()
	for i, a := range own[:min(len(own), len(words))] {
		if isPath(a.name) && (redact.HasKey(words[i]) || a.several && slices.ContainsFunc(words[i:], redact.HasKey)) {
			return Usage(problem, a.name)
		}
	}
	return nil
}

func (l *line) count(words []string, wanted []argument) error {
	var required []string
	several := false
	for _, a := range wanted {
		if !a.optional {
			required = append(required, a.name)
		}
		several = several || a.several
	}
	switch confidential := slices.Contains(l.program.hints.Confidential, l.command().Name); {
	case confidential && len(words) > 0 && len(wanted) > 0 && wanted[0].name == "NAME" && strings.Contains(words[0], "="):
		return Usage("NAME cannot contain =, and values are not arguments; see --help for the flags, and use: %s", l.usage())
	case len(words) == len(required)-1:
		return Usage("%s is missing; use: %s", required[len(words)], l.usage())
	case len(words) < len(required):
		last := len(required) - 1
		return Usage("%s and %s are missing; use: %s", strings.Join(required[len(words):last], ", "), required[last], l.usage())
	case len(words) > len(wanted) && !several:
		if confidential {
			return Usage("too many arguments (not shown, because they may be secret); see --help for the flags, and use: %s", l.usage())
		}
		return Usage("%q is one argument too many; use: %s", words[len(wanted)], l.usage())
	}
	return nil
}

// usage is how the command is used, in one line.
func (l *line) usage() string {
	command, usage := l.command(), l.name()
	switch {
	case (isGroup(command) || l.runsOrDescends()) && command.ArgsUsage != "":
		usage += " COMMAND |"
	case isGroup(command):
		usage += " COMMAND"
	case len(command.Subcommands) > 0:
		usage += " [COMMAND]"
	}
	return strings.TrimSpace(usage + " " + command.ArgsUsage)
}
