package othertools

// This file answers lines that are not quite a habit: requests for help, and misspellings.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// generalVerbs stand for many commands, so their help is that of a group.
var generalVerbs = map[string]string{"get": "list", "ls": "list", "describe": "show", "inspect": "show", "rm": "delete"}

// commandWords returns the line with --help in place of the command help, its words without the
// flags, and whether it asks for help.
func commandWords(args []string) (line, words []string, help bool) {
	line = slices.Clone(args)
	for rest := line; len(rest) > 0 && rest[0] != "--"; {
		if len(words) == 0 && rest[0] == "help" {
			rest[0] = "--help"
		}
		if len(rest[0]) > 1 && rest[0][0] == '-' {
			help = help || oneOf("-h|--help", rest[0])
			_, rest = readFlags(rest, commonFlags(), false)
		} else {
			words, rest = append(words, rest[0]), rest[1:]
		}
	}
	return line, words, help
}

// helpFor returns the line that shows the help for a habit typed without its arguments, or nil.
func (d Dictionary) helpFor(words []string) []string {
	if len(words) == 1 && d.Root.Command(words[0]) != nil {
		return nil // it has its own help, so the parser has rejected a flag
	}
	if group, found := generalVerbs[strings.Join(words, " ")]; found {
		return []string{group, "--help"}
	}
	for habit, phrase := range phrases {
		use := strings.Fields(strings.ReplaceAll(habit.Use, "VERB", words[len(words)-1]))
		line := append(literals(use), "--help")
		if len(line) > 1 && slices.EqualFunc(literals(phrase), words, oneOf) && d.Check(line) == nil {
			return line
		}
	}
	return nil
}

// literals returns the words before the first flag or placeholder.
func literals(words []string) []string {
	if at := slices.IndexFunc(words, func(word string) bool { return word[0] < 'a' || word[0] > 'z' }); at >= 0 {
		return words[:at]
	}
	return words
}

// misspeltCommand returns an error that proposes habits for an unknown word. It returns nil if no
// habit that runs is similar, or if one of ciao's own commands is, which the parser proposes.
func (d Dictionary) misspeltCommand(word string) error {
	var own []string
	for _, command := range d.Root.VisibleCommands() {
		own = append(own, command.Names()...)
	}
	if d.Root.Command(word) != nil || Knows(word) || len(terminal.Misspelt(word, own)) > 0 {
		return nil
	}
	known := kindWords()
	for habit, phrase := range phrases {
		if habit.Why == "" && len(literals(phrase)) > 0 {
			known = append(known, strings.Split(phrase[0], "|")...)
		}
	}
	if near := terminal.Misspelt(word, known); len(near) > 0 {
		return terminal.Usage("ciao has no command %q; did you mean %s?", word, strings.Join(near, " or "))
	}
	return nil
}

// suggestKind adds to the error for a missing name, if the name resembles a kind of resource and
// the verb can take one.
func suggestKind(err error, verb, name string) error {
	near := terminal.Misspelt(name, kindWords())
	for _, phrase := range phrases {
		if len(near) > 0 && len(phrase) > 1 && oneOf(phrase[0], verb) && phrase[1] == "KIND" {
			return fmt.Errorf("%w (if you meant a kind of resource, write %s)", err, strings.Join(near, " or "))
		}
	}
	return err
}

// kindWords returns the words for kinds of resources, singular and plural. It omits two-letter
// abbreviations, which resemble too many words.
func kindWords() (words []string) {
	all := ownKinds
	for _, others := range otherKinds {
		all += " " + others
	}
	for word := range strings.FieldsSeq(all) {
		switch {
		case strings.HasSuffix(word, "s"):
			words = append(words, word)
		case len(word) > 2:
			words = append(words, word, cluster.Plural(word))
		}
	}
	slices.Sort(words)
	return words
}
