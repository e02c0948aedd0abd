package reference

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Markdown returns a page for each program, by file name.
func Markdown(programs []Program) map[string]string {
	files := map[string]string{}
	for _, p := range programs {
		var page markdown
		page.block("# " + p.Name + " command reference")
		page.block("<!-- Generated from the program by `go test ./internal/tree -run TestCommandReference -update`. -->")
		page.prose(fmt.Sprintf("This page lists the commands and flags of `%s`; [its guide](../%s) explains how to use it. "+
			"`--help` prints the same text for one command, and `%[1]s --version` prints the version.", p.Name, p.Guide))
		if p.Installed != "" {
			page.prose(fmt.Sprintf("Packages install the program as `%s`.", p.Installed))
		}
		for c := range (command{Reference: p.Reference}).all() {
			page.command(c)
		}
		files[p.Name+".md"] = strings.Join(page, "\n\n") + "\n"
	}
	return files
}

// markdown is the blocks of a page.
type markdown []string

func (m *markdown) block(text string) { *m = append(*m, text) }

func (m *markdown) code(language, text string) {
	m.block("```" + language + "\n" + unindent(text) + "\n```")
}

func (m *markdown) command(c command) {
	m.block("## " + c.Name)
	m.prose(escape(c.Title) + ".")
	m.prose("Usage: `" + c.Usage + "`")
	if len(c.Aliases) > 0 {
		m.prose("Aliases: `" + strings.Join(c.Aliases, "`, `") + "`")
	}
	if c.Examples != "" {
		m.code("sh", c.Examples)
	}
	for paragraph, isCode := range paragraphs(c.Description) {
		if isCode {
			m.code("text", paragraph)
		} else {
			m.prose(escape(paragraph))
		}
	}
	var flags, commands, groups []string
	for _, flag := range c.Flags {
		flags = append(flags, row("`"+flag.Name+"`", escape(flag.Text)))
	}
	if c.Group {
		m.table("flag of all its commands", flags)
	} else {
		m.table("flag", flags)
	}
	for _, group := range c.groups {
		groups = append(groups, link(group, group))
	}
	if len(groups) > 0 {
		m.prose("Shared flags: see " + strings.Join(groups, " and ") + ".")
	}
	for _, child := range c.Commands {
		commands = append(commands, row(link(strings.TrimPrefix(child.Name, c.Name+" "), child.Name), escape(child.Title)))
	}
	m.table("command", commands)
}

func (m *markdown) table(subject string, rows []string) {
	if len(rows) > 0 {
		m.block(row(subject, "description") + "\n|---|---|\n" + strings.Join(rows, "\n"))
	}
}

// prose adds a paragraph, wrapped at 100 columns.
func (m *markdown) prose(text string) {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		last := len(lines) - 1
		switch {
		case last < 0:
			lines = append(lines, word)
		case utf8.RuneCountInString(lines[last]+" "+word) <= 100:
			lines[last] += " " + word
		case strings.Trim(word, "-+#=0123456789.)") == "": // could begin a list or a heading
			cut := strings.LastIndex(lines[last], " ")
			lines = append(lines[:last], lines[last][:max(cut, 0)], lines[last][cut+1:]+" "+word)
		default:
			lines = append(lines, word)
		}
	}
	m.block(strings.Join(lines, "\n"))
}

func row(name, text string) string {
	return "| " + strings.ReplaceAll(name, "|", `\|`) + " | " + strings.ReplaceAll(text, "|", `\|`) + " |"
}

func link(text, command string) string { return "[`" + text + "`](#" + hyphenated(command) + ")" }

var markup = strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", `\<`, "[", `\[`, "~", `\~`, "$", `\$`, "`", "\\`")

// escape keeps the text of the help from being read as markup, except for its code spans.
func escape(text string) string {
	return spans(text, markup.Replace, func(code string) string { return "`" + code + "`" })
}
