package yamlfile

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// syntax says in a sentence why a text is not YAML. What people often do is looked for first: the
// parser stumbles over its consequences.
func syntax(text string, err error) error {
	failed, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return Problems{{Place: Place{1, 1}, Text: err.Error()}}
	}
	at := Place{max(failed.Mark.Line, 1), max(failed.Mark.Column, 1)}
	lines := strings.Split(strings.TrimRight(text, " \t\n"), "\n")
	if at.Line > len(lines) { // the file ended too early
		at = Place{len(lines), 1 + utf8.RuneCountInString(lines[len(lines)-1])}
	}
	if start := strings.TrimSpace(text); strings.HasPrefix(start, "[") || strings.HasPrefix(start, "{") {
		// JSON may be indented with tabs, so a comment is the likelier cause.
		for i, line := range lines[:at.Line] {
			if before := jsonComment.FindStringSubmatch(line); before != nil {
				return Problems{{Place: Place{i + 1, 1 + utf8.RuneCountInString(before[1])}, Text: "JSON has no comments: remove this one"}}
			}
		}
	}
	for _, number := range []int{failed.ContextMark.Line, at.Line - 1, at.Line, 1} {
		if number < 1 || number > len(lines) {
			continue
		}
		if column, cause := habit(lines[number-1]); cause != "" {
			return Problems{{Place: Place{number, column}, Text: cause}}
		}
	}
	problem := Problem{Place: at, Text: inWords(failed, lines)}
	if strings.Contains(problem.Text, opened) {
		problem.Other = failed.ContextMark.Line
	}
	return Problems{problem}
}

// jsonComment matches a line with // or /* outside of strings, and captures what precedes it.
var jsonComment = lazyregexp.New(`^((?:(?:[^"'#]|"(?:[^"\\]|\\.)*")*?[\s,\[\]{}])??)(?://|/\* )`)

const commented = "a comment begins with # in YAML, and not with //"

// habit finds what is never meant in a line of YAML: how tools and editors leave it.
func habit(line string) (column int, cause string) {
	for _, start := range []struct{ with, cause string }{
		{"```", "the line ``` belongs to Markdown: remove both fence lines"},
		{"~~~", "the line ~~~ belongs to Markdown: remove both fence lines"},
		{"<<<<<<< ", "this is an unresolved merge conflict: choose one of its two sides"},
		{"=======", "this is an unresolved merge conflict: choose one of its two sides"},
		{">>>>>>> ", "this is an unresolved merge conflict: choose one of its two sides"},
	} {
		if strings.HasPrefix(line, start.with) {
			return 1, start.cause
		}
	}
	if rest := strings.TrimLeft(line, " \t"); strings.HasPrefix(rest, "//") {
		return 1 + len(line) - len(rest), commented
	}
	column = 1
	for _, r := range line {
		switch {
		case r == '\t':
			return column, "YAML does not allow tabs for indentation: use spaces"
		case r != ' ' && blank(r):
			return column, fmt.Sprintf("the blank here is %s and not a space: type the line's indentation again", named(r))
		case r != ' ':
			return afterKey(line)
		}
		column++
	}
	return 0, ""
}

// glued is a key whose colon has no space behind it.
var glued = lazyregexp.New(`^[ -]*[a-z_]+:[^ \t:/]+$`)

// afterKey finds a blank behind the first colon, or dash, that YAML does not know as one.
func afterKey(line string) (column int, cause string) {
	for i := range line {
		if line[i] != ':' && line[i] != '-' {
			continue
		}
		if r, _ := utf8.DecodeRuneInString(line[i+1:]); r != ' ' && r != '\t' && blank(r) {
			return utf8.RuneCountInString(line[:i+2]), fmt.Sprintf("the blank here is %s and not a space: type it again", named(r))
		}
		if line[i] == ':' {
			break
		}
	}
	if glued.MatchString(line) {
		return strings.IndexByte(line, ':') + 1, "a key needs a colon and a space after it"
	}
	return 0, ""
}

// blank says whether a character looks like nothing at all.
func blank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || r == '\u3164' }

func named(r rune) string {
	if r == '\u00a0' {
		return "a no-break space (U+00A0)"
	}
	return fmt.Sprintf("another character (%U)", r)
}

// opened is said of what lacks its end.
const opened = "opened in line %d"

// inWords translates the parser's messages for those who do not know its terms.
func inWords(failed *yaml.LoadError, lines []string) string {
	message := failed.Message
	for _, known := range []struct{ part, words string }{
		{"expected comment or line break", "text that begins with | or > needs quotes, or begins in the next line"},
		{"incompatible YAML", "this is a later version of YAML than 1.2"},
		{"found a tab character", "YAML does not allow tabs for indentation: use spaces"},
		{"exceeded max depth", fmt.Sprintf("nested deeper than %d levels", MaxDepth)},
		{"mapping values are not allowed", "a colon followed by a space is not expected here: put quotes around text that has one, and check the indentation"},
		{"could not find expected ':'", "a key needs a colon and a space after it"},
		{"did not find expected key", "this line does not fit the ones above it: check the indentation, and quotes that are not closed"},
		{"did not find expected '-' indicator", "this line does not fit the list above it: check the indentation"},
		{"did not find expected ',' or ']'", "the list " + opened + " lacks a comma here, or its ]"},
		{"did not find expected ',' or '}'", "the mapping " + opened + " lacks a comma here, or its }"},
		{"found unexpected end of stream", "the quotes " + opened + " are not closed"},
		{"found unexpected document indicator", "the quotes " + opened + " are not closed"},
		{"found unknown escape character", `after a \ in double quotes only some letters are allowed: use single quotes, or \\`},
		{"unknown anchor", message[:max(0, strings.Index(message, " referenced"))] + ": no anchor of this name is defined above; text that begins with * needs quotes"},
		{"did not find expected node content", "a value is missing, or begins with a character that needs quotes"},
		{"did not find expected alphabetic or numeric character", "text that begins with * or & needs quotes"},
		{"found character that cannot start any token", startsWrong(failed.Mark, lines)},
		{"did not find expected <document start>", "something follows that is not part of the document: check the indentation"},
		{"block sequence entries are not allowed", "a list cannot begin here: put it into the next line, or put quotes around text that begins with a dash"},
	} {
		if strings.Contains(message, known.part) {
			return known.words
		}
	}
	return "this is not YAML: " + message
}

func startsWrong(at yaml.Mark, lines []string) string {
	if at.Line < 1 || at.Line > len(lines) {
		return "a character that needs quotes"
	}
	line := []rune(lines[at.Line-1])
	if at.Column < 1 || at.Column > len(line) {
		return "a character that needs quotes"
	}
	if line[at.Column-1] == '\t' {
		return "YAML does not allow tabs for indentation: use spaces"
	}
	return fmt.Sprintf("text that begins with %c needs quotes", line[at.Column-1])
}
