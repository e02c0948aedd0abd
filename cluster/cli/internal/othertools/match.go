package othertools

import (
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// A match is a command line, read as one phrase of a habit.
type match struct {
	Habit
	bound map[string][]string // what was typed for the words in capitals
	flags []typedFlag
	kind  string // that the names must have; empty if they are not looked up

	plain    bool // the second word follows the first without a flag of the habit between them
	misspelt bool // the second word may be a subcommand of the first, or a misspelt one
}

// matches returns the readings of a line in the order of the table. An unknown flag may or may not
// take a value, so both are tried.
func (d Dictionary) matches(args []string) (found []*match) {
	habits := Habits()
	for _, withValue := range []bool{true, false} {
		for _, habit := range habits {
			for phrase := range strings.SplitSeq(habit.Typed, ", ") {
				if m := d.match(habit, strings.Fields(phrase), args, withValue); m != nil {
					found = append(found, m)
				}
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// match returns nil unless args are the phrase.
func (d Dictionary) match(habit Habit, phrase, args []string, unknownWithValue bool) *match {
	m := &match{Habit: habit, bound: map[string][]string{}, plain: true}
	var pattern, required []string
	rest := ""
	for _, word := range phrase {
		switch {
		case word[0] == '-':
			required = append(required, word)
		case word == "ARG…" || word == "COMMAND…":
			rest = strings.TrimSuffix(word, "…")
			m.bound[rest] = nil
		default:
			pattern = append(pattern, word)
		}
	}
	known := slices.Concat(same(required...), habit.Flags, commonFlags())
	var words []string
	for len(args) > 0 {
		switch arg := args[0]; {
		case arg == "--" && rest != "":
			m.bound[rest], args = args[1:], nil
		case arg == "--":
			return nil
		case rest == "ARG" && len(words) == len(pattern):
			m.bound[rest], args = args, nil
		case len(arg) > 1 && arg[0] == '-':
			var flags []typedFlag
			flags, args = readFlags(args, known, unknownWithValue)
			m.flags = append(m.flags, flags...)
			m.plain = m.plain && (len(words) > 1 || flags[0].selects())
		default:
			words, args = append(words, arg), args[1:]
		}
	}
	if !m.takeRequired(required) || !m.takeWords(pattern, slices.Clone(words)) || d.isOwn(m, pattern, words) {
		return nil
	}
	return m
}

// isOwn reports whether the line is rather a mistake in one of ciao's own commands, such as
// `stop instance --frob` or `run controler`. It sets m.misspelt.
func (d Dictionary) isOwn(m *match, pattern, words []string) bool {
	command := d.Root.Command(words[0])
	switch {
	case command == nil:
		return false
	case pattern[0] == "KIND": // login, move and backup are commands too
		return true
	case !m.plain || len(words) < 2 || len(pattern) < 2 || oneOf(pattern[1], words[1]):
		return false
	}
	var names []string
	for _, below := range command.VisibleCommands() {
		names = append(names, below.Name)
	}
	if m.kind == "declared" && command.Command(words[1]) != nil { // a service may have a daemon's name
		m.misspelt = true
		return false
	}
	m.misspelt = len(terminal.Misspelt(words[1], names)) > 0
	return command.Command(words[1]) != nil || m.misspelt && m.kind == "" && m.bound["KIND"] == nil
}

// takeRequired moves the required flags from m.flags to m.bound. It fails if one is missing.
func (m *match) takeRequired(required []string) bool {
	for _, names := range required {
		at := slices.IndexFunc(m.flags, func(f typedFlag) bool { return f.Names == names && f.problem == "" })
		if at < 0 {
			return false
		}
		if _, word, found := strings.Cut(names, "="); found {
			m.takeNames(word, []string{m.flags[at].value})
		}
		m.flags = slices.Delete(m.flags, at, at+1)
		for n, f := range m.flags {
			if f.Names == names {
				m.flags[n].problem = "give it only once"
			}
		}
	}
	return true
}

// takeWords binds the words to the pattern. It fails unless they fit.
func (m *match) takeWords(pattern, words []string) bool {
	for _, want := range pattern {
		if len(words) == 0 {
			return false
		}
		var ok bool
		switch {
		case want == "KIND" || want[0] == '(' || want[0] == '[':
			words, ok = m.takeKind(want, words)
		case want[0] == '@' || want[0] >= 'A' && want[0] <= 'Z':
			words, ok = m.takeNames(want, words)
		default:
			m.bound["VERB"], words, ok = words[:1], words[1:], oneOf(want, words[0])
		}
		if !ok {
			return false
		}
	}
	return len(words) == 0
}

// takeKind takes a kind of resource: a word of its own, or the prefix of names such as pod/web.
func (m *match) takeKind(want string, words []string) (left []string, ok bool) {
	prefix, _, joined := strings.Cut(words[0], "/")
	kind, optional := Kind(prefix), want[0] == '['
	if kind == "" || want != "KIND" && kind != strings.Trim(want, "()[]") || optional && !joined && len(words) == 1 {
		return words, optional
	}
	m.bound["KIND"], m.bound["KINDS"] = []string{kind}, []string{cluster.Plural(kind)}
	if !joined {
		return words[1:], true
	}
	for _, word := range words {
		other, name := SplitKind(word)
		if other != "" && other != kind {
			return nil, false
		}
		left = append(left, name)
	}
	return left, true
}

// takeNames takes the words for NAME, NAME…, NAME=COUNT or the same with @kind.
func (m *match) takeNames(want string, words []string) (left []string, ok bool) {
	want, several := strings.CutSuffix(want, "…")
	want, value, paired := strings.Cut(want, "=")
	if kind, found := strings.CutPrefix(want, "@"); found {
		m.kind, want = kind, "NAME"
	}
	switch before, after, found := strings.Cut(words[0], "="); {
	case several:
		m.bound[want] = words
		return nil, true
	case paired:
		m.bound[want], m.bound[value] = []string{before}, []string{after}
		return words[1:], found
	}
	m.bound[want] = words[:1]
	return words[1:], true
}

func oneOf(alternatives, word string) bool {
	return slices.Contains(strings.Split(alternatives, "|"), word)
}

// rivals reports whether two matches compete for the same names. As with Docker, volumes and images
// count only if nothing that runs has the name.
func (m *match) rivals(other *match) bool {
	both := func(kinds string) bool { return oneOf(kinds, m.kind) && oneOf(kinds, other.kind) }
	return (both(m.kind) || both("instance|service|compose|job") || both("volume|image")) && slices.Equal(m.bound["NAME"], other.bound["NAME"])
}

// about returns the match with the names that its command knows these things by.
func (m *match) about(things ...Thing) *match {
	named := *m
	named.bound = maps.Clone(m.bound)
	named.bound["NAME"] = nil
	for _, t := range things {
		if m.kind == "compose" {
			t.Name = t.Local
		}
		named.bound["NAME"] = append(named.bound["NAME"], t.Name)
	}
	if project := things[0].Project; m.kind == "compose" && project != "" {
		named.flags = append(slices.Clone(m.flags), typedFlag{Flag: Flag{Names: "-p=", Use: "-p"}, value: project})
	}
	return &named
}

// replacer replaces the words in capitals by what was typed for them.
func (m *match) replacer(quote func(string) string) *strings.Replacer {
	var pairs []string
	for _, word := range slices.Backward(slices.Sorted(maps.Keys(m.bound))) { // KINDS before KIND
		if typed := m.bound[word]; len(typed) > 0 && word != "COMMAND" {
			pairs = append(pairs, word, quote(typed[0]))
		}
	}
	return strings.NewReplacer(pairs...)
}

// line fills in one command of Use. The flags come last, unless that is the place of ARG… or
// COMMAND….
func (m *match) line(use string) (line []string, err error) {
	words := strings.Fields(use)
	own := slices.IndexFunc(words, func(word string) bool {
		return word != "VERB" && !strings.HasPrefix(word, "KIND") && (word[0] < 'a' || word[0] > 'z')
	})
	if own < 0 {
		own = len(words)
	}
	replacer := m.replacer(func(word string) string { return word })
	for _, word := range words {
		if name, several := strings.CutSuffix(word, "…"); several {
			line = append(line, m.bound[name]...)
		} else {
			line = append(line, replacer.Replace(word))
		}
	}
	if last := len(line) - 1; line[last] == "--" {
		line = line[:last]
	}
	flags, err := m.translateFlags(Quote(line[:own]))
	if strings.HasSuffix(use, "ARG…") || strings.HasSuffix(use, "COMMAND…") {
		return slices.Insert(line, own, flags...), err
	}
	return append(line, flags...), err
}
