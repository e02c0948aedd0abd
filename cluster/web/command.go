package web

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Commands are shown for pasting into a shell. They repeat a page's query, which the author of a
// link chooses.

// command returns a ciao command line for the current tenant, with its words quoted.
func (r *request) command(words ...string) string {
	prefix := []string{"ciao"}
	if r.Caller.Operator {
		prefix = append(prefix, "--admin")
	}
	if r.Tenant.Name != "" && len(r.Caller.Roles) != 1 {
		prefix = append(prefix, "--tenant", r.Tenant.Name)
	}
	return strings.Join(mapped(append(prefix, words...), quote), " ")
}

// flags returns the flags, given as names and values, whose value is not empty.
func flags(pairs ...string) (words []string) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			words = append(words, pairs[i], pairs[i+1])
		}
	}
	return words
}

// quote quotes a word of a command that the user will paste. It writes control characters as
// escapes in $'…', because a terminal acts on them even between quotes.
func quote(word string) string {
	if !strings.ContainsFunc(word, terminal.IsControl) {
		return terminal.Quote(word)
	}
	quoted := []byte("$'")
	for _, b := range []byte(word) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			quoted = fmt.Appendf(quoted, `\%03o`, b)
		} else {
			quoted = append(quoted, b)
		}
	}
	return string(quoted) + "'"
}

// argument returns text as a positional argument, or the placeholder if the text is empty or would
// be read as a flag.
func argument(text, placeholder string) string {
	if text == "" || strings.HasPrefix(text, "-") {
		return placeholder
	}
	return text
}

// splitCommand splits a field into words as a shell does, because an image may have no shell.
func splitCommand(line string) ([]string, error) {
	words, err := cmdline.Split(line)
	if err != nil {
		return nil, invalid("the command is too long, or has an unclosed quote or shell syntax, but no shell runs it; write sh -c '…' to use one")
	}
	return words, nil
}
