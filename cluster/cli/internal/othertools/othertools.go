// Package othertools translates command lines of Docker, Docker Compose, kubectl and similar tools
// into those of ciao. One table, [Habits], says which of them run and which are only suggested.
package othertools

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// A Habit is a command of another tool, and what ciao does about it.
type Habit struct {
	// Typed lists the phrases that match, separated by commas. The words of a phrase are:
	//
	//	ps, ls|list    one of these words; the last one matched is VERB
	//	KIND           a kind of resource, such as pods, or the first half of pod/web
	//	(service)      the same for this kind only; [service] is optional
	//	NAME, NAME…    any word, or one or more; so are other words in capitals
	//	@instance…     NAME…, if those exist as this kind; see [Thing]
	//	NAME=COUNT     a word with an equals sign
	//	-f|--file=FILE a required flag
	//	ARG…           the rest of the line, unparsed
	//	COMMAND…       what follows --, if anything
	Typed string
	// Use is ciao's command, or several joined by &&. Its words in capitals are replaced by what
	// was typed, and KINDS by the plural of KIND. Any others are left for the user to fill in.
	Use string
	// Default is a flag that is added to Use, unless a typed flag overrides it.
	Default string
	// Flags are the flags that it accepts, besides those that select the cluster and the tenant.
	Flags []Flag
	// Why explains why Use is only suggested. Without Use, it is the whole answer.
	Why string
}

// Habits returns the table. The first habit that matches a line applies.
func Habits() []Habit {
	return slices.Concat(composeHabits(), runHabits(), serviceHabits(), dockerHabits(), kubectlHabits(), resourceHabits(), otherHabits())
}

// A Thing is something that a name can refer to.
type Thing struct {
	// Kind is instance, service, job, volume or image. Three more need no cluster: declared is a
	// service in the Compose files of the working directory, file a Compose file, and path any
	// file. In a phrase, @compose matches the services that have a Local name.
	Kind string
	Name string
	// Local is a Compose service's name in its file. Project is its project, unless that is the one
	// in the working directory.
	Local, Project string
}

func (t Thing) is(kind string) bool { return t.Kind == kind || kind == "compose" && t.Local != "" }

// Dictionary translates into the commands of ciao.
type Dictionary struct {
	Root *cli.Command // has ciao's commands as its subcommands
	// Find returns the things of these kinds that have a name. flags select the cluster and tenant.
	Find func(flags []string, name string, kinds []string) ([]Thing, error)
	// Check returns the error of a line that ciao's parser rejects.
	Check func(args []string) error
}

// Translate returns the command lines to run for one that ciao's parser has rejected. The error is
// a suggestion or a refusal. Both are nil if the line is not a known habit.
func (d Dictionary) Translate(args []string) ([][]string, error) {
	args, words, help := commandWords(args)
	lines, err := d.translate(args)
	if lines != nil || len(words) == 0 {
		return lines, err
	}
	if line := d.helpFor(words); help && line != nil {
		return [][]string{line}, nil
	}
	return nil, cmp.Or(err, d.misspeltCommand(words[0]))
}

// Caveat returns what to append to the note about a translated line, if its result is likely to be
// misread.
func Caveat(line []string) string {
	if len(line) > 1 && line[0] == "list" && line[1] == "images" {
		return ", which lists only uploaded images; `ciao list workloads` also shows those from a registry or a node's engine"
	}
	return ""
}

func (d Dictionary) translate(args []string) ([][]string, error) {
	matches := d.matches(args)
	var missing error
	for len(matches) > 0 {
		first := matches[0]
		if first.kind == "" {
			return d.answer(first)
		}
		var rivals []*match
		matches = slices.DeleteFunc(matches, func(m *match) bool {
			if first.rivals(m) {
				rivals = append(rivals, m)
			}
			return first.rivals(m)
		})
		things, err := d.find(rivals)
		if err == nil {
			return d.choose(rivals, things)
		}
		if !first.misspelt { // the parser's "did you mean" is the better answer
			missing = cmp.Or(missing, err)
		}
	}
	return nil, missing
}

// Knows reports whether a habit begins with a word.
func Knows(word string) bool {
	for _, phrase := range phrases {
		if oneOf(phrase[0], word) {
			return true
		}
	}
	return Kind(word) != ""
}

// phrases yields the words of each phrase in the table, with its habit.
func phrases(yield func(Habit, []string) bool) {
	for _, habit := range Habits() {
		for phrase := range strings.SplitSeq(habit.Typed, ", ") {
			if !yield(habit, strings.Fields(phrase)) {
				return
			}
		}
	}
}

// find returns the things that each name of the rivals can refer to, at least one for each.
func (d Dictionary) find(rivals []*match) (things [][]Thing, err error) {
	var kinds []string
	for _, m := range rivals {
		kinds = append(kinds, m.kind)
	}
	for n, name := range rivals[0].bound["NAME"] {
		found, err := d.Find(rivals[0].selection(), name, kinds)
		if n == 0 && errors.Is(err, cluster.ErrNotFound) {
			err = suggestKind(err, rivals[0].bound["VERB"][0], name)
		}
		if err != nil {
			return nil, err
		}
		if found = slices.DeleteFunc(found, func(t Thing) bool { return !slices.ContainsFunc(kinds, t.is) }); len(found) == 0 {
			return nil, fmt.Errorf("%q: %w; see `ciao list instances` and `ciao list services`", name, cluster.ErrNotFound)
		}
		things = append(things, found)
	}
	return things, nil
}

// choose answers with the rival that fits the things. It does not guess between several.
func (d Dictionary) choose(rivals []*match, things [][]Thing) ([][]string, error) {
	fitting := func(t Thing) *match {
		return rivals[slices.IndexFunc(rivals, func(m *match) bool { return t.is(m.kind) })]
	}
	var chosen []Thing
	for n, found := range things {
		if len(found) > 1 {
			var choices []string
			for _, t := range found {
				m := fitting(t).about(t)
				lines, err := d.lines(m)
				if err != nil {
					return nil, err
				}
				choices = append(choices, quoted(lines)+" for the "+t.Kind)
			}
			return nil, terminal.Usage("the name %q is ambiguous; use %s", rivals[0].bound["NAME"][n], strings.Join(choices, ", or "))
		}
		chosen = append(chosen, found[0])
		if m := fitting(found[0]); m != fitting(chosen[0]) || m.kind == "compose" && found[0].Project != chosen[0].Project {
			return nil, terminal.Usage("%s and %s differ in kind or project; use one command for each", chosen[0].Name, found[0].Name)
		}
	}
	return d.answer(fitting(chosen[0]).about(chosen...))
}

// answer returns the lines to run, or the suggestion.
func (d Dictionary) answer(m *match) ([][]string, error) {
	if m.Use == "" {
		return nil, terminal.Usage("%s", m.replacer(terminal.Quote).Replace(m.Why))
	}
	lines, err := d.lines(m)
	if err == nil && m.Why != "" {
		return nil, terminal.Usage("%s; use %s", m.replacer(terminal.Quote).Replace(m.Why), quoted(lines))
	}
	return lines, err
}

// lines returns ciao's commands for a match, if ciao accepts them.
func (d Dictionary) lines(m *match) (lines [][]string, err error) {
	for use := range strings.SplitSeq(m.Use, " && ") {
		line, err := m.line(use)
		if err == nil {
			err = d.Check(line)
		}
		if err != nil {
			return nil, err
		}
		lines = append(lines, line)
	}
	return lines, nil
}

func quoted(lines [][]string) string {
	var texts []string
	for _, line := range lines {
		texts = append(texts, Quote(line))
	}
	return "`" + strings.Join(texts, " && ") + "`"
}

// Quote writes a command of ciao as one types it into a shell.
func Quote(line []string) string {
	text := "ciao"
	for _, word := range line {
		text += " " + terminal.Quote(word)
	}
	return text
}
