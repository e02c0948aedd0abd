// Package reference renders the programs' commands as Markdown and as man pages.
package reference

import (
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// Program is a program's commands, and how the manual presents them.
type Program struct {
	terminal.Reference
	Guide     string // the page that explains the program, relative to docs
	Installed string // its name in packages, if that differs
	Split     bool   // each top-level command has its own man page
}

// command is a command and the groups above it whose flags it takes, the nearest first.
type command struct {
	terminal.Reference
	groups []string
}

// all yields c and the commands below it, depth first.
func (c command) all() iter.Seq[command] {
	return func(yield func(command) bool) {
		if !yield(c) {
			return
		}
		for _, child := range c.children() {
			for below := range child.all() {
				if !yield(below) {
					return
				}
			}
		}
	}
}

func (c command) children() (children []command) {
	groups := c.groups
	if c.Group && len(c.Flags) > 0 {
		groups = slices.Concat([]string{c.Name}, groups)
	}
	for _, child := range c.Commands {
		children = append(children, command{child, groups})
	}
	return children
}

// paragraphs yields the paragraphs of a description, and whether each is code, which is indented.
func paragraphs(text string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for paragraph := range strings.SplitSeq(text, "\n\n") {
			if paragraph != "" && !yield(paragraph, strings.HasPrefix(paragraph, "  ")) {
				return
			}
		}
	}
}

// unindent removes the indentation that code has in the help.
func unindent(code string) string { return strings.ReplaceAll("\n"+code, "\n  ", "\n")[1:] }

// spans converts the code spans of a text, which are in backquotes, and the prose between them.
func spans(text string, prose, code func(string) string) string {
	var converted strings.Builder
	for {
		before, rest, _ := strings.Cut(text, "`")
		span, after, closed := strings.Cut(rest, "`")
		if !closed {
			return converted.String() + prose(text)
		}
		converted.WriteString(prose(before) + code(span))
		text = after
	}
}

// hyphenated returns a command's name as an anchor or the name of a man page.
func hyphenated(name string) string { return strings.ReplaceAll(name, " ", "-") }
