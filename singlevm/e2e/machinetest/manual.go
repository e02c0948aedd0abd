package machinetest

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// expectation matches a command that must eventually print the text in its comment.
var expectation = regexp.MustCompile(`^(.*\S) +# → (.+)$`)

// typedLine translates a line of a page into a line of the script.
func typedLine(line string) string {
	if found := expectation.FindStringSubmatch(line); found != nil {
		return "prints " + shellQuoted(found[2]) + " " + shellQuoted(found[1])
	}
	return line
}

func shellQuoted(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// ExampleCommands returns the indented lines of the comment at the top of a file.
func ExampleCommands(text string) (script string, count int, err error) {
	for line := range strings.Lines(text) {
		comment, found := strings.CutPrefix(line, "#")
		if !found {
			break
		}
		if command, found := strings.CutPrefix(comment, "   "); found {
			script += typedLine(strings.TrimSuffix(command, "\n"))
			count++
		}
		script += "\n"
	}
	if count == 0 {
		return "", 0, fmt.Errorf("1: the comment at the top names no command")
	}
	return script, count, nil
}

// notRun is the line before a block of commands that cannot run on the test's machine, or that
// another test types.
var notRun = regexp.MustCompile(`^<!-- (not run|typed by (\w+)): \S.* -->$`)

// PageCommands returns a page's sh blocks as a script with the page's line numbers. It takes the
// blocks that are marked as typed by the named test, or the unmarked ones if by is empty. The
// script needs testdata/prints.sh.
func PageCommands(text, by string) (script string, count int, err error) {
	const outside, inside, skipped = 0, 1, 2
	state, number, before := outside, 0, ""
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSuffix(line, "\n")
		switch {
		case state == outside && line == "```sh":
			who := ""
			if strings.HasPrefix(before, "<!--") {
				mark := notRun.FindStringSubmatch(before)
				if mark == nil {
					return "", 0, fmt.Errorf("%d: write <!-- not run: WHY --> before commands that cannot run in the test", number-1)
				}
				who = cmp.Or(mark[2], "nobody")
			}
			if state = skipped; who == by {
				state = inside
			}
		case state != outside && line == "```":
			state = outside
		case state == inside:
			script += typedLine(line)
			count++
		}
		script += "\n"
		before = line
	}
	return script, count, nil
}
