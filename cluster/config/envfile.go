package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Variable is an assignment in an env file.
type Variable struct {
	Name, Value string
	Line        int
}

// LoadEnvFile reads an env file.
func LoadEnvFile(name string) ([]Variable, error) { return load(name, ParseEnvFile) }

// ParseEnvFile returns the NAME=VALUE lines of an env file in order; name is used in messages. It
// skips comments and "export", and removes outer quotes. It neither interpolates nor unescapes.
// Errors quote nothing from the file but valid names, because any line may hold a password.
func ParseEnvFile(name string, data []byte) ([]Variable, error) {
	variables, problems := parseEnvFile(data)
	if len(problems) > 0 {
		return nil, invalid(name, errors.New(yamlfile.List(problems)))
	}
	return variables, nil
}

func parseEnvFile(data []byte) (variables []Variable, problems []string) {
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, []string{err.Error()}
	}
	lines := strings.Split(text, "\n")
	for n := 0; n < len(lines) && len(problems) <= yamlfile.MaxProblems; n++ {
		if isComment(lines[n]) {
			continue
		}
		variable, more, problem := parseVariable(lines[n:])
		variable.Line = n + 1
		if n += more; problem != "" {
			problems = append(problems, fmt.Sprintf("line %d: %s", variable.Line, problem))
			continue
		}
		variables = append(variables, variable)
	}
	return variables, problems
}

const blanks = " \t"

var (
	exportPrefix  = lazyregexp.New(`^[ \t]*export[ \t]+([^= \t])`)
	inlineComment = lazyregexp.New(`[ \t]#.*`)
	closingQuote  = map[string]*lazyregexp.Regexp{
		`"`: lazyregexp.New(`"([ \t]+#.*|[ \t]*)$`),
		`'`: lazyregexp.New(`'([ \t]+#.*|[ \t]*)$`),
	}
)

// isComment reports whether text is blank or only a comment.
func isComment(text string) bool {
	text = strings.TrimLeft(text, blanks)
	return text == "" || text[0] == '#'
}

// parseVariable parses the assignment that starts in the first line, and returns how many more
// lines it spans.
func parseVariable(lines []string) (v Variable, more int, problem string) {
	name, value, found := strings.Cut(exportPrefix.ReplaceAllString(lines[0], "$1"), "=")
	v.Name = strings.Trim(name, blanks)
	switch trimmed := strings.TrimLeft(value, blanks); {
	case !found:
		return v, 0, "there is no =; write NAME=VALUE, or begin a comment with #"
	case !cluster.ValidVariableName(v.Name):
		return v, 0, "the text before = is not a variable name; use letters, digits and underscores, and do not begin with a digit"
	case strings.HasPrefix(trimmed, `"`), strings.HasPrefix(trimmed, "'"):
		quote := trimmed[:1]
		if v.Value, more, found = unquote(quote, trimmed[1:], lines[1:]); !found {
			other := strings.Trim(`"'`, quote)
			problem = fmt.Sprintf("the value of %s begins with %s but does not end with it; close the quote, or put %s around the whole value", v.Name, quote, other)
		}
		return v, more, problem
	}
	v.Value = strings.Trim(inlineComment.ReplaceAllString(value, ""), blanks)
	return v, 0, ""
}

// unquote returns the text up to the closing quote, which only a comment may follow. A value of
// several lines must not contain its quote, so that a forgotten one cannot swallow the next
// variable.
func unquote(quote, first string, rest []string) (value string, more int, closed bool) {
	if strings.Contains(first, quote) {
		end := closingQuote[quote].FindString(first)
		if end == "" {
			return "", 0, false
		}
		return strings.TrimSuffix(first, end), 0, true
	}
	for n, line := range rest {
		if last, after, found := strings.Cut(line, quote); found {
			if !isComment(after) || strings.HasSuffix(last, "=") && after != "" {
				break
			}
			return strings.Join(append(append([]string{first}, rest[:n]...), last), "\n"), n + 1, true
		}
	}
	return "", 0, false
}
