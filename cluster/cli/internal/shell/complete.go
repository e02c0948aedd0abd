package shell

import (
	"context"
	"strings"

	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lineedit"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// complete completes the word before the cursor, as the completion scripts of other shells do.
func (sh *Shell) complete(ctx context.Context, before string) lineedit.Completions {
	words, start := sh.dialect.Last(before)
	if len(words) == 0 {
		return lineedit.Completions{}
	}
	begun := words[len(words)-1]
	args := append(withoutProgram(words[:len(words)-1]), begun)
	flag := ""
	if name, value, found := strings.Cut(begun, "="); found && strings.HasPrefix(name, "-") {
		flag, begun = name+"=", value
	}
	app, hints := sh.program.Commands(false)
	found, files := terminal.Complete(ctx, app, args, hints)
	if len(found) == 0 && begun != "" && strings.Trim(begun, "0123456789abcdef-") == "" {
		app, hints = sh.program.Commands(true)
		found, _ = terminal.Complete(ctx, app, args, hints)
	}
	if files {
		found = append(found, lineedit.Files(begun, sh.dialect.Path)...)
	}
	found = terminal.Unique(found)
	sorting.Sort(found, nouns.ByName(func(word string) string { return word }))
	return lineedit.Completions{
		Start:  start,
		Words:  found,
		Escape: func(word string) string { return flag + sh.dialect.Escape(word) },
	}
}
