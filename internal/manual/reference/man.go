package reference

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const manualURL = "https://github.com/ciaocloud/ciao/blob/main/docs/"

// Man returns the man pages of section 1, by file name. They have the date of epoch, which is in
// seconds since 1970, or no date if epoch is empty.
func Man(programs []Program, epoch string) (map[string]string, error) {
	date := ""
	if epoch != "" {
		seconds, err := strconv.ParseInt(epoch, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("SOURCE_DATE_EPOCH must be a number of seconds, not %q", epoch)
		}
		date = time.Unix(seconds, 0).UTC().Format(time.DateOnly)
	}
	files := map[string]string{}
	for _, p := range programs {
		root := command{Reference: p.Reference}
		pages := []command{root}
		if p.Split {
			pages = append(pages, root.children()...)
		}
		for _, c := range pages {
			page := man{program: p}
			page.write(c, date, programs)
			files[page.name(c.Name)+".1"] = page.text.String()
		}
	}
	return files, nil
}

// man is a page in roff, with the macros of man(7).
type man struct {
	program Program
	text    strings.Builder
}

func (m *man) lines(lines ...string) {
	for _, line := range lines {
		m.text.WriteString(line + "\n")
	}
}

// installed replaces the program's name in a command line with its name in packages.
func (m *man) installed(line string) string {
	if rest, found := strings.CutPrefix(line+" ", m.program.Name+" "); found && m.program.Installed != "" {
		return strings.TrimSpace(m.program.Installed + " " + rest)
	}
	return line
}

func (m *man) name(command string) string { return hyphenated(m.installed(command)) }

func (m *man) write(c command, date string, programs []Program) {
	name := m.name(c.Name)
	m.lines(fmt.Sprintf(`.TH %s 1 "%s" ciao "ciao manual"`, roff(strings.ToUpper(name)), date), ".nr HY 0", ".nh", ".ad l")
	m.lines(".SH NAME", roff(name)+` \- `+roff(strings.ReplaceAll(c.Title, "`", "")))
	m.lines(".SH SYNOPSIS", bold(m.installed(c.Usage)))
	if c.Description != "" || len(c.Aliases) > 0 {
		m.lines(".SH DESCRIPTION")
		m.description(c)
	}
	if c.Examples != "" {
		m.lines(".SH EXAMPLES")
		m.code(c.Examples)
	}
	m.lines(".SH OPTIONS")
	m.flags(c)
	m.item(bold("-h, --help"), "show the help")
	isRoot := c.Name == m.program.Name
	if isRoot {
		m.item(bold("-v, --version"), "print the version")
	}
	if c.Group && len(c.Flags) > 0 {
		m.paragraph("All commands below take these options.")
	}
	m.shared(c)
	if len(c.Commands) > 0 {
		m.lines(".SH COMMANDS")
	}
	for _, child := range c.children() {
		if isRoot && m.program.Split {
			m.item(bold(m.name(child.Name))+"(1)", child.Title)
			continue
		}
		for below := range child.all() {
			m.subcommand(below)
		}
	}
	var others []string
	for _, p := range programs {
		if other := cmp.Or(p.Installed, p.Name); other != name && (isRoot || p.Name == m.program.Name) {
			others = append(others, bold(other)+"(1)")
		}
	}
	m.lines(".SH SEE ALSO", strings.Join(others, ", "))
	m.lines(".PP", strings.ReplaceAll(roff(manualURL+m.program.Guide), "/", `/\:`)) // a line may break after a slash
}

func (m *man) subcommand(c command) {
	m.lines(".SS "+roff(m.installed(c.Name)), prose(c.Title+"."))
	m.paragraph("Usage: `" + m.installed(c.Usage) + "`")
	m.description(c)
	if c.Examples != "" {
		m.indented(c.Examples)
	}
	m.flags(c)
}

func (m *man) description(c command) {
	for paragraph, isCode := range paragraphs(c.Description) {
		if isCode {
			m.indented(paragraph)
		} else {
			m.paragraph(paragraph)
		}
	}
	if len(c.Aliases) > 0 {
		m.paragraph("Aliases: `" + strings.Join(c.Aliases, "`, `") + "`")
	}
}

func (m *man) flags(c command) {
	for _, flag := range c.Flags {
		m.item(bold(flag.Name), flag.Text)
	}
}

// shared refers to the page with the program's own flags.
func (m *man) shared(c command) {
	if len(c.groups) > 0 {
		m.paragraph("The options in `" + m.name(m.program.Name) + "`(1) also apply.")
	}
}

func (m *man) item(term, text string) { m.lines(".TP", term, prose(text)) }

func (m *man) paragraph(text string) {
	m.separate()
	m.lines(prose(text))
}

// separate begins a paragraph, unless a heading has just begun one.
func (m *man) separate() {
	written := strings.TrimSuffix(m.text.String(), "\n")
	if !strings.HasPrefix(written[strings.LastIndex(written, "\n")+1:], ".SH") {
		m.lines(".PP")
	}
}

func (m *man) indented(code string) {
	m.separate()
	m.lines(".RS 4")
	m.code(code)
	m.lines(".RE")
}

func (m *man) code(code string) {
	m.lines(".EX")
	for line := range strings.SplitSeq(unindent(code), "\n") {
		m.lines(guard(roff(m.installed(line))))
	}
	m.lines(".EE")
}

// prose converts text with code spans into one line of roff.
func prose(text string) string {
	return guard(spans(strings.Join(strings.Fields(text), " "), roff, bold))
}

func bold(text string) string { return `\fB` + roff(text) + `\fR` }

// guard keeps a line from being read as a request.
func guard(line string) string {
	if strings.HasPrefix(line, ".") {
		return `\&` + line
	}
	return line
}

// special are the characters that roff would interpret, or typeset so that they cannot be pasted.
var special = map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '"': `\(dq`, '`': `\(ga`, '~': `\(ti`, '^': `\(ha`, '…': `...`}

// roff escapes text. The result is ASCII.
func roff(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		switch {
		case special[r] != "":
			escaped.WriteString(special[r])
		case r > '~':
			fmt.Fprintf(&escaped, `\[u%04X]`, r)
		default:
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}
